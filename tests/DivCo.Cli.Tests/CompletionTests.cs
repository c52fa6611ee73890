using System.Diagnostics;

namespace DivCo.Cli.Tests;

public sealed class CompletionTests
{
    private const string Script = """
        PATH=$1:$PATH
        source <(divco completion bash)
        COMP_LINE=$2 COMP_POINT=${#2} COMP_WORDS=($2)
        COMP_CWORD=$((${#COMP_WORDS[@]} - 1))
        _divco
        echo "${COMPREPLY[*]}"
        """;

    [Theory]
    [InlineData("divco val", "validate")]
    [InlineData("divco run sweep.yaml --dev", "--devices")]
    [InlineData("divco run swe", "")]
    public async Task Bash_completes_commands_and_options_and_leaves_files_to_the_shell(string line, string expected)
    {
        var start = new ProcessStartInfo("bash", ["-c", Script, "bash", AppContext.BaseDirectory, line])
        {
            RedirectStandardOutput = true,
        };
        using var bash = Process.Start(start)!;
        Assert.Equal($"{expected}\n", await bash.StandardOutput.ReadToEndAsync(TestContext.Current.CancellationToken));
    }
}
