# no graph: workers exchange with a parameter server
name: none
