module splitbrain/candidate

go 1.21
