#!/bin/sh
# start.sh ROLE [KEY=VALUE]...: adds the secrets to the server's file and to the tools' profile, so that they are in no
# ConfigMap or command line.
set -eu

role=$1
shift
umask 077
mkdir -p "$ROCKETMQ_HOME/conf"
cd "$ROCKETMQ_HOME/conf"
cat /etc/baton/config/server.conf >server.conf
cat /etc/baton/config/profile.yml >tools.yml

# Each prints a file as a value of its format. The JSON stands in a property.
property() { sed 's/\\/&&/g' "$1"; }
json() { sed 's/[\\"]/\\&/g; s/\\/&&/g; s/.*/"&"/' "$1"; }
yaml() { sed "s/'/&&/g; s/.*/'&'/" "$1"; }

archive=/etc/baton/archive
[ ! -d $archive ] || cat >>server.conf <<EOF
objectStoreAccessKey=$(property $archive/accessKey)
objectStoreSecretKey=$(property $archive/secretKey)
EOF

users=/etc/baton/users
if [ -d $users ] && [ "$role" = broker ]; then
    cat >>server.conf <<EOF
initAuthenticationUser={"username":"admin","password":$(json $users/adminPassword)}
initProxyUser={"username":"proxy","password":$(json $users/proxyPassword)}
EOF
elif [ -d $users ]; then
    cat >>server.conf <<EOF
innerClientAuthenticationCredentials={"accessKey":"proxy","secretKey":$(json $users/proxyPassword)}
EOF
    printf 'accessKey: proxy\nsecretKey: %s\n' "$(yaml $users/proxyPassword)" >>tools.yml
fi

auth=/etc/baton/auth
if [ -f $auth/secret ]; then
    echo "secretFile=$auth/secret" >>server.conf
    echo "secretFile: $auth/secret" >>tools.yml
elif [ -d $auth ]; then
    # An operator's own Secret may have a pair of keys instead.
    cat >>server.conf <<EOF
controllerAclEnable=true
controllerAclStrict=true
controllerAccessKey=$(property $auth/accessKey)
controllerSecretKey=$(property $auth/secretKey)
EOF
    [ ! -f $auth/otherSecretKey ] ||
        printf 'controllerOtherSecretKey=%s\n' "$(property $auth/otherSecretKey)" >>server.conf
    cat >>tools.yml <<EOF
controllerAclStrict: true
accessKey: $(yaml $auth/accessKey)
secretKey: $(yaml $auth/secretKey)
EOF
fi
[ "$role" != broker ] || [ ! -f $auth/broker.conf ] || cat $auth/broker.conf >>server.conf

[ "$role" != controller ] || set -- "controllerDLegerSelfId=n${POD_NAME##*-}" "$@"
exec docker-entrypoint.sh "$role" -c "$PWD/server.conf" "$@"
