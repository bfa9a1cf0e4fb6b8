#!/bin/sh
# start.sh ROLE [KEY=VALUE]...: adds the secrets to the server's file, so that they are in no ConfigMap or command line.
set -eu

role=$1
shift
mkdir -p "$ROCKETMQ_HOME/conf"
cd "$ROCKETMQ_HOME/conf"
cat /etc/baton/config/server.conf >server.conf

archive=/etc/baton/archive
if [ -d $archive ]; then
    cat >>server.conf <<EOF
objectStoreAccessKey=$(sed 's/\\/&&/g' $archive/accessKey)
objectStoreSecretKey=$(sed 's/\\/&&/g' $archive/secretKey)
EOF
fi

auth=/etc/baton/auth
if [ -d $auth ]; then
    cat >>server.conf <<EOF
controllerAclEnable=true
controllerAclStrict=true
controllerAccessKey=$(sed 's/\\/&&/g' $auth/accessKey)
controllerSecretKey=$(sed 's/\\/&&/g' $auth/secretKey)
EOF
    [ ! -f $auth/otherSecretKey ] ||
        printf 'controllerOtherSecretKey=%s\n' "$(sed 's/\\/&&/g' $auth/otherSecretKey)" >>server.conf
    [ "$role" != broker ] || [ ! -f $auth/broker.conf ] || cat $auth/broker.conf >>server.conf
    cat >tools.yml <<EOF
controllerAclStrict: true
accessKey: '$(sed "s/'/&&/g" $auth/accessKey)'
secretKey: '$(sed "s/'/&&/g" $auth/secretKey)'
EOF
fi

[ "$role" != controller ] || set -- "controllerDLegerSelfId=n${POD_NAME##*-}" "$@"
exec docker-entrypoint.sh "$role" -c "$PWD/server.conf" "$@"
