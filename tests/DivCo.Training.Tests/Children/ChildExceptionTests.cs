using DivCo.Training.Children;

namespace DivCo.Training.Tests.Children;

public sealed class ChildExceptionTests
{
    private const int Aborted = 134;

    [Theory]
    [InlineData("CUDA error: uncorrectable ECC error encountered", ChildFault.Device)]
    [InlineData(
        "[Rank 1] Process group watchdog thread terminated with exception: CUDA error: unspecified launch failure",
        ChildFault.Device
    )]
    [InlineData("CUDA error: device-side assert triggered", ChildFault.Crash)]
    [InlineData("std::bad_alloc", ChildFault.Crash)]
    public void An_uncaught_exception_is_named_and_only_a_GPUs_error_is_its_fault(string error, ChildFault fault)
    {
        string[] printed = ["terminate called", $"  what():  {error}", .. Enumerable.Repeat("frame", 40)];
        var crash = ChildException.Ended("Python", Aborted, printed, inner: null);
        Assert.Equal(fault, crash.Fault);
        Assert.EndsWith(error, crash.Message.Split('\n')[0], StringComparison.Ordinal);
    }

    [Fact]
    public void A_loaders_last_words_say_nothing_about_a_child_that_ends_otherwise()
    {
        var crash = ChildException.Ended("Python", exitCode: 1, ["  what():  CUDA error: unknown error"], inner: null);
        Assert.Equal(ChildFault.Crash, crash.Fault);
    }
}
