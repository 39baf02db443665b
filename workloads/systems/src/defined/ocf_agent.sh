#!/bin/bash
# The resource agent (OCF) and the fence agent. The script passes each action to the helper on the same host, and
# exits with the code that the helper returns.
action=${1:-} target=
if [ $# = 0 ]; then
    # A fence agent reads its parameters from standard input.
    while IFS== read -r name value; do
        case $name in
            action) action=$value ;;
            nodename | plug | port) target=$value ;;
        esac
    done
    case $action in
        monitor | status) exit 0 ;;
    esac
fi
case $action in
    meta-data | metadata)
        echo '<resource-agent name="splitbrain"><version>1.0</version><parameters/><actions/></resource-agent>'
        exit 0
        ;;
esac
exec 3<>/dev/tcp/127.0.0.1/7200 || exit 1
echo "$action" $target >&3
read -r code <&3
exit "${code:-1}"
