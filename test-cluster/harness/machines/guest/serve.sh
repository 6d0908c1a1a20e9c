# Serves SSH over the virtio port, which only the host can reach. So commands work regardless of the network, and root
# needs no password. Each run of sshd serves one connection. If the host is not connected, sshd ends immediately.
mkdir -p /run/sshd
# The kernel creates the port some time after its driver was loaded.
until [ -c /dev/vport?p1 ]; do sleep 0.1; done
exec 3<>"$(echo /dev/vport?p1)"
while :; do
  /usr/sbin/sshd -i -f /guest/sshd_config -o "SetEnv=PATH=$PATH" <&3 >&3 3>&-
  sleep 0.2
done
