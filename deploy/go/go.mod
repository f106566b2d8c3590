module chroniktest

go 1.21
