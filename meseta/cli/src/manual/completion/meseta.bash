# Completion of meseta for bash.
_meseta() {
    local line=${COMP_LINE:0:COMP_POINT} words candidate
    read -ra words <<<"$line"
    [[ $line == *[[:space:]] ]] && words+=("")
    # Bash replaces only the part of a word after its last '=' or ':'.
    local kept=${words[-1]%"$2"}
    COMPREPLY=()
    while IFS=$'\t' read -r candidate _; do
        # Other users choose the IDs of their tasks.
        printf -v candidate %q "${candidate#"$kept"}"
        COMPREPLY+=("$candidate")
    done < <("$1" __complete -- "${words[@]:1}" 2>/dev/null)
    if [[ ${COMPREPLY[0]-} == *[=:] ]]; then compopt -o nospace; fi
}
complete -o default -F _meseta meseta
