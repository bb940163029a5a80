# Completion of meseta for fish.
function __meseta_candidates
    set -l words (commandline -opc)
    set -l word (commandline -ct)
    $words[1] __complete -- $words[2..] "$word" 2>/dev/null | string match -e \t
    or __fish_complete_path "$word"
end
complete -c meseta -f -a '(__meseta_candidates)'
