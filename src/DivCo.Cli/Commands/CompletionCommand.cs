using System.CommandLine;
using DivCo.Cli.Output;

namespace DivCo.Cli.Commands;

/// <summary><c>divco completion</c>: prints a shell script that completes commands and options. The script asks divco for them.</summary>
internal static class CompletionCommand
{
    // Both scripts leave other words to the shell, which completes the names of files.
    private const string Bash = """
        _divco() {
            local word=${COMP_WORDS[COMP_CWORD]}
            [[ $COMP_CWORD == 1 || $word == -* ]] || return 0
            mapfile -t COMPREPLY < <(compgen -W "$(divco "[suggest:$COMP_POINT]" "$COMP_LINE" 2>/dev/null)" -- "$word")
        }
        complete -o default -F _divco divco
        """;

    private const string Zsh = """
        _divco() {
            local line="${words[1,CURRENT]}"
            if [[ $CURRENT == 2 || $words[CURRENT] == -* ]]; then
                compadd -- ${(f)"$(divco "[suggest:${#line}]" "$line" 2>/dev/null)"}
            else
                _files
            fi
        }
        compdef _divco divco
        """;

    public static readonly Argument<string> Shell = new Argument<string>("shell")
    {
        Description = "bash or zsh",
    }.AcceptOnlyFromAmong("bash", "zsh");

    public static Task<ExitCode> RunAsync(ParseResult arguments, Terminal terminal, CancellationToken _)
    {
        terminal.Out.WriteLine(arguments.GetValue(Shell) == "bash" ? Bash : Zsh);
        return Task.FromResult(ExitCode.Ok);
    }
}
