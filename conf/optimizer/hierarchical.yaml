# averaging at two levels: often inside regions of workers, more rarely over all
# @alias hierarchical local SGD
name: hierarchical
window: 10  # as averaging
regions: 2  # of workers with neighbouring numbers, each with a server
period: 5  # K, windows between two averages over all regions; more where lines between them are slower
# @tune window=tag(log,interval(2,50))
# @tune period=tag(log,interval(2,20))
