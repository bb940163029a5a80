#compdef meseta
# Completion of meseta for zsh.
_meseta() {
    local candidate description
    local -a whole unfinished
    while IFS=$'\t' read -r candidate description; do
        if [[ $candidate == *[=:] ]]; then
            unfinished+=("${candidate//:/\\:}${description:+:$description}")
        else
            whole+=("${candidate//:/\\:}${description:+:$description}")
        fi
    done < <("$words[1]" __complete -- "${(@Q)words[2,CURRENT]}" 2>/dev/null)
    if (( $#whole + $#unfinished )); then
        _describe meseta whole -- unfinished -S ''
    else
        compset -P '--*='
        _files
    fi
}
if [[ $funcstack[1] == _meseta ]]; then _meseta "$@"; else compdef _meseta meseta; fi
