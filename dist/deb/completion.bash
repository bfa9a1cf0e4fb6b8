# shellcheck shell=bash
# Completes the commands and options of Baton's programs from their help, and otherwise file names.

_baton() {
    local help words word
    help=$("$1" --help 2>/dev/null)
    words=$(sed -En 's/^ {2,3}([a-z][A-Za-z-]*)  .*/\1/p' <<<"$help")
    for word in "${COMP_WORDS[@]:1:COMP_CWORD-1}"; do
        if [[ -n $word ]] && grep -qxFe "$word" <<<"$words"; then
            help=$("$1" help "$word" 2>/dev/null) words=
        fi
    done
    [[ $2 != -* ]] || words=$(sed -En 's/^ {1,6}((-[A-Za-z]+), ?)?(--[A-Za-z0-9-]+).*/\2 \3/p' <<<"$help")
    mapfile -t COMPREPLY < <(compgen -W "$words" -- "$2")
}

complete -o default -F _baton baton mqadmin mqbench mqbroker mqcontroller mqnamesrv mqproxy
