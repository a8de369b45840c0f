"""Texts, token files, documents and conversations."""
