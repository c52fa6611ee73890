using DivCo.Children;

namespace DivCo.Training.Tests.Children;

public sealed class ChildExceptionTests
{
    private const int Aborted = 134;

    [Theory]
    [InlineData("CUDA error: uncorrectable ECC error encountered")]
    [InlineData("std::bad_alloc")]
    public void An_uncaught_exception_is_named(string error)
    {
        string[] printed = ["terminate called", $"  what():  {error}", .. Enumerable.Repeat("frame", 40)];
        var crash = ChildException.Ended("Python", Aborted, printed, inner: null);
        Assert.Equal(ChildFault.Crash, crash.Fault);
        Assert.EndsWith(error, crash.Message.Split('\n')[0], StringComparison.Ordinal);
    }

    [Fact]
    public void A_loaders_last_words_say_nothing_about_a_child_that_ends_otherwise()
    {
        var crash = ChildException.Ended("Python", exitCode: 1, ["  what():  CUDA error: unknown error"], inner: null);
        Assert.EndsWith("exit code 1", crash.Message.Split('\n')[0], StringComparison.Ordinal);
    }
}
