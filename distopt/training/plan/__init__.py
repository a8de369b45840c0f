"""An experiment before it trains: its data, initial weights, budgets, shapes and compiled programs."""
