# cosine decay, but the first step of each window has the full learning rate
name: ./scripts/reproduce/conf/mixture.py:build_schedule
clock: null
length: null
window: ${optimizer.window}
final: 0.005
