#!/bin/sh
# man.sh PROGRAM VERSION: prints the help of a program and of its commands as a man page.
set -eu

# An option or command is indented by up to six blanks, and two blanks part it from its description.
roff() {
    sed 's/\\/\\e/g; s/-/\\-/g; s/`/\\(ga/g; s/'\''/\\(aq/g' | awk '
        /^ *$/ { next }
        { match($0, /^ */); indent = RLENGTH; $0 = substr($0, indent + 1) }
        indent == 0 { print ".PP" }
        indent == 0 || indent > 6 { print "\\&" $0; next }
        { if (!sub(/  +/, "\\fR\n")) $0 = $0 "\\fR"; print ".TP\n\\fB" $0 }'
}

name=${1##*/}
# The help shows the values of variables, which are those of whoever builds the package.
help=$(env -i "$1" --help)
case $name in
mqadmin) about="Administers topics, groups, brokers and controllers" ;;
*) about=$(printf '%s\n' "$help" | sed 's/\..*//; q') ;;
esac
cat <<EOF
.TH $(echo "$name" | tr '[:lower:]' '[:upper:]') 1 $(date -u +%F -d "@$SOURCE_DATE_EPOCH") "Baton $2"
.ad l
.nh
.SH NAME
$name \\- $about
.SH DESCRIPTION
EOF
printf '%s\n' "$help" | roff
for command in $(printf '%s\n' "$help" | sed -En '/^ *help /d; s/^ {2,3}([a-z][A-Za-z-]*)  .*/\1/p'); do
    # mqadmin has no help for the commands of features that Baton lacks.
    text=$(env -i "$1" help "$command" 2>/dev/null) || continue
    echo ".SS $name $command" | sed 's/-/\\-/g'
    printf '%s\n' "$text" | roff
done
printf '.SH SEE ALSO\n/usr/share/doc/baton/README.md\n'
