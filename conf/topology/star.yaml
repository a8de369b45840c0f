# star: worker 0 with all others
# @title star
name: star
