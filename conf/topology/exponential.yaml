# static exponential graph: worker k receives from k + 1, k + 2, k + 4, ...; directed
# @title exponential graph
name: exponential
