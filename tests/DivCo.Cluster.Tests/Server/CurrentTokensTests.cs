using DivCo.Cluster.Options;
using DivCo.Cluster.Server;
using DivCo.Formats;
using Microsoft.Extensions.Logging.Abstractions;
using Microsoft.Extensions.Time.Testing;

namespace DivCo.Cluster.Tests.Server;

/// <summary>A token file that is edited while the server runs.</summary>
public sealed class CurrentTokensTests : IDisposable
{
    private static readonly string _vera = AccessToken.Create(new byte[32]),
        _sam = AccessToken.Create([.. Enumerable.Repeat((byte)1, 32)]);

    private readonly TemporaryFolder _folder = new();
    private readonly FakeTimeProvider _time = new();

    private string Tokens => Path.Combine(_folder.Path, "tokens");

    public void Dispose() => _folder.Dispose();

    [Fact]
    public void Removed_tokens_are_refused_and_added_ones_are_accepted()
    {
        var current = Begin(Line("vera", _vera));
        Write(Line("sam", _sam));
        Assert.Equal("vera", current.Current.Find(_vera)?.Name);

        _time.Advance(CurrentTokens.Freshness);
        Assert.Null(current.Current.Find(_vera));
        Assert.Equal("sam", current.Current.Find(_sam)?.Name);
    }

    [Theory]
    [InlineData("vera viewer nonsense")]
    [InlineData("")]
    [InlineData(null)]
    public void A_file_that_is_wrong_empty_or_gone_lets_nobody_in_until_it_is_repaired(string? content)
    {
        var current = Begin(Line("vera", _vera));
        if (content is null)
        {
            File.Delete(Tokens);
        }
        else
        {
            Write(content);
        }

        _time.Advance(CurrentTokens.Freshness);
        Assert.Null(current.Current.Find(_vera));

        Write(Line("vera", _vera));
        _time.Advance(CurrentTokens.Freshness);
        Assert.Equal("vera", current.Current.Find(_vera)?.Name);
    }

    [Fact]
    public void The_valid_lines_of_a_file_with_errors_take_effect()
    {
        var current = Begin($"{Line("vera", _vera)}\n{AccessToken.CreateLine("sam", AccessRole.Operator, _sam)}");
        Write($"a typo\n{Line("sam", _sam)}");
        _time.Advance(CurrentTokens.Freshness);
        Assert.Null(current.Current.Find(_vera));
        Assert.Equal(AccessRole.Viewer, current.Current.Find(_sam)?.Role);
    }

    [Fact]
    public void A_name_with_two_lines_is_refused()
    {
        var line = AccessToken.CreateLine("sam", AccessRole.Operator, _sam);
        var current = Begin(line);
        Write($"{line}\n{Line("sam", _sam)}");
        _time.Advance(CurrentTokens.Freshness);
        Assert.Null(current.Current.Find(_sam));
    }

    private static string Line(string name, string token) => AccessToken.CreateLine(name, AccessRole.Viewer, token);

    private CurrentTokens Begin(string line)
    {
        Write(line);
        return new CurrentTokens(
            TokenFile.Parse(Tokens, File.ReadAllLines(Tokens)).Tokens,
            _time,
            NullLogger<CurrentTokens>.Instance
        );
    }

    private void Write(string line) => File.WriteAllText(Tokens, line + "\n");
}
