"""What `distopt doctor --gpu` does: `checks` compares short runs with their CPU results, and `machine` makes them."""
