"""Real runs on four test hosts with slow links, beside what simulation predicts."""
