# scaled signSGD: 1-bit quantization with the mean magnitude per array
# @title scaled sign
name: sign
error_feedback: true  # otherwise training may not converge
