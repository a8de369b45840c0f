"""How far the answers of `distopt advise` are from reruns, from a full tuning, and from real hardware."""
