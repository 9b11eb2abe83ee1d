// A module of its own, so that the SDK's module zip does not contain the driver.
module baton.example/baton/driver

go 1.27

require baton.example/baton v0.1.5

replace baton.example/baton => ../
