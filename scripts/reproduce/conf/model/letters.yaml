# an MLP that predicts a letter from those before it
name: ./scripts/reproduce/conf/letters.py:make_model
embedding: 8
hidden: 64
