"""Sets up new network and mount namespaces, sends their sockets to the runner, and executes a driver. See `network.py`.

Usage: enter_network.py DIRECTORY CHANNEL NAME-SERVER PORT ADDRESSES COMMAND...
"""

import os
import socket
import subprocess
import sys

directory, channel, name_server, port, addresses, *command = sys.argv[1:]
# getaddrinfo with AI_ADDRCONFIG finds nothing on a host that has only loopback addresses.
script = """
    ip link set lo up
    ip address add 192.0.2.1/32 dev lo
    for file in resolv.conf nsswitch.conf; do mount --bind "$0/$file" "/etc/$file"; done
"""
subprocess.run(["sh", "-ec", script, directory], env={"PATH": f"{os.environ['PATH']}:/usr/sbin"}, check=True)

sockets = [socket.socket(type=socket.SOCK_DGRAM), *(socket.socket(proto=socket.IPPROTO_TCP) for _ in addresses.split(","))]
for each, address in zip(sockets, [(name_server, 53), *((host, int(port)) for host in addresses.split(","))], strict=True):
    each.bind(address)
with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as runner:
    runner.connect(channel)
    socket.send_fds(runner, [b"sockets"], [each.fileno() for each in sockets])
os.execv(command[0], command)
