module example

go 1.27

require baton.example/baton v0.2.0

replace baton.example/baton => ../../sdk/go
