# quantization to bfloat16, half of the bytes
# @title bfloat16
name: bf16
rounding: nearest  # nearest: least error; stochastic: at random with an exact mean, with or without error feedback
error_feedback: true  # sends later what rounding leaves out; costs a copy of the parameters per worker
