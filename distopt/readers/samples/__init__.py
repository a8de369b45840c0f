"""New samples for a trained model, as users have them."""
