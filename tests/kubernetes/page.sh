# Runs the sections of docs/kubernetes.md.
repository=$(realpath "$(dirname "${BASH_SOURCE[0]}")/../..")

# follow HEADING [SED_SCRIPT]: runs the section's commands in this shell, and appends its other blocks to the file that the first line names.
# If the first line of a block names another $tool, the block is left out.
follow() {
    local language text found=
    while IFS= read -r -u 3 language && IFS= read -r -u 3 -d '' text; do
        [[ $text =~ ^#\ (Helm|Kustomize) && ${BASH_REMATCH[1]} != "$tool" ]] && continue
        found=yes
        text=$(sed "${2:-}" <<<"$text")
        case $language in
            sh) eval "$text" ;;
            yaml | python | dockerfile) echo "$text" >>"$(sed -n '1s/.* //p' <<<"$text")" ;;
        esac
    done 3< <(sed -n "/^## $1\$/,/^## /{/^\`\`\`./,/^\`\`\`\$/p}" "$repository/docs/kubernetes.md" | sed -z 's/```\n/\x00/g; s/```//g')
    [ -n "$found" ] || { echo "the page has no commands under '$1'" >&2; return 1; }
}
