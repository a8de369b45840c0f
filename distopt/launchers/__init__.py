"""Launchers: what runs workers and server. `interface` says what each has and promises."""
