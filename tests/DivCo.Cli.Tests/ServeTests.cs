using DivCo.Platform;

namespace DivCo.Cli.Tests;

/// <summary>Tests how <c>divco serve</c> supervises its server. A script replaces the server.</summary>
public sealed class ServeTests : IDisposable
{
    private readonly TemporaryFolder _folder = new();

    public void Dispose() => _folder.Dispose();

    [Theory]
    [InlineData(0)]
    [InlineData(137)]
    public async Task A_server_that_asks_for_a_restart_is_started_again_and_any_other_end_is_the_end(int end)
    {
        var serve = await Serve($"[ $(wc -l < {_folder}/starts) -lt 3 ] && exit {ServerExitCode.Restart}; exit {end}");
        Assert.Equal((end, 3), (serve.Code, Starts));
    }

    [Fact]
    public async Task A_server_that_only_asks_for_restarts_is_given_up()
    {
        var serve = await Serve($"exit {ServerExitCode.Restart}");
        Assert.Equal((ServerExitCode.Restart, 5), (serve.Code, Starts));
        Assert.Mentions(serve.Error, "restart", "5 times", "60 s");
    }

    [Fact]
    public async Task Orderly_restarts_are_never_given_up()
    {
        var serve = await Serve(
            $"[ $(wc -l < {_folder}/starts) -lt 8 ] && exit {ServerExitCode.OrderlyRestart}; exit 0"
        );
        Assert.Equal((0, 8), (serve.Code, Starts));
    }

    [Fact]
    public async Task A_parent_that_the_user_names_is_the_only_one()
    {
        await Serve($"echo \"$*\" > {_folder}/arguments", "--parent-pid", "1");
        var words = File.ReadAllText($"{_folder}/arguments").Split();
        Assert.Equal(["1"], words.Where((_, i) => i > 0 && words[i - 1] == "--parent-pid"));
    }

    private int Starts => File.ReadAllLines($"{_folder}/starts").Length;

    private Task<Divco> Serve(string body, params string[] more)
    {
        var server = Path.Combine(_folder, "server");
        File.WriteAllText(server, $"#!/bin/sh\necho start >> {_folder}/starts\n{body}\n");
        File.SetUnixFileMode(server, UnixFileMode.UserRead | UnixFileMode.UserExecute);
        return Divco.RunAsync(["serve", "--server-path", server, .. more]);
    }
}
