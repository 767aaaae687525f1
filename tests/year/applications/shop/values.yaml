version: 1
setting: 1
# What is wrong with the release: "crash", "errors", "hang" or nothing.
defect: ""
