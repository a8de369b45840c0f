"""The wrappers that a configuration puts around an optimizer, in their one order."""
