# 8-bit quantization with a scale per array, a quarter of the bytes
# @title int8
name: int8
error_feedback: true  # otherwise small numbers beside a large one are rounded to 0 every time
