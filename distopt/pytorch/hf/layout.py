"""The files in the folder of a job."""

RESULT = "result.json"
PROBLEM = "problem.txt"  # the message for the user, if the job failed
WEIGHTS = "weights.safetensors"  # of a conversion, the pretrained arrays; of an export, those to write
OWN = "own.safetensors"  # the other arrays of a conversion
LOADING = "loading.txt"  # the lines of Python that load an exported adapter
