using System.Text;
using DivCo.Children;

namespace DivCo.Training.Tests.Children;

public sealed class ChildOutputTests
{
    [Fact]
    public async Task Only_the_last_state_of_a_progress_bar_counts() =>
        Assert.Equal(["100 %", "done"], await Read("10 %\r50 %\r100 %\r\n\ndone"));

    [Fact]
    public async Task A_secret_is_blanked_even_if_a_long_line_is_cut_inside_it()
    {
        const string Name = "CHILD_OUTPUT_TOKEN";
        var secret = $"{Guid.NewGuid():N}";
        var start = new string('.', 3990);
        Environment.SetEnvironmentVariable(Name, secret);
        try
        {
            Assert.Equal([start, $"<{Name}>"], await Read(start + secret));
        }
        finally
        {
            Environment.SetEnvironmentVariable(Name, null);
        }
    }

    private static async Task<IReadOnlyList<string>> Read(string printed)
    {
        const string End = "the end";
        var hasEnded = new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously);
        var cancel = TestContext.Current.CancellationToken;
        var stream = new MemoryStream(Encoding.UTF8.GetBytes($"{printed}\n{End}"));
        var output = new ChildOutput(stream, line => _ = line == End && hasEnded.TrySetResult(), cancel);
        await hasEnded.Task.WaitAsync(TimeSpan.FromMinutes(1), cancel);
        return [.. output.Finish().SkipLast(1)];
    }
}
