# no compression
name: none
