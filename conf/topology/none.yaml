# no graph: workers exchange with a parameter server
# @title parameter server
name: none
