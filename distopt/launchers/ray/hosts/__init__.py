"""Nodes and processes: starting or joining a cluster, placing actors, and watching them."""
