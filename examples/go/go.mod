module example

go 1.27

require baton.example/baton v0.1.5

replace baton.example/baton => ../../sdk/go
