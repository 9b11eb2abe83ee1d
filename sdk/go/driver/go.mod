// A module of its own, so that the SDK's module zip does not contain the driver.
module baton.example/baton/driver

go 1.27

require baton.example/baton v0.2.0

replace baton.example/baton => ../
