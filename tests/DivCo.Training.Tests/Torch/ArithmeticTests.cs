using DivCo.Sweeps.Settings;
using DivCo.Tasks.Torch;
using TorchSharp;

namespace DivCo.Training.Tests.Torch;

/// <summary>
/// Tests that each trial keeps its own precision, although libtorch's switch for TF32 affects the whole process. The tests need no GPU.
/// </summary>
public sealed class ArithmeticTests
{
    [Fact]
    public void Trials_of_one_process_do_not_change_each_others_precision()
    {
        Parallel.For(0, 4, new ParallelOptions { MaxDegreeOfParallelism = 4 }, thread =>
        {
            var precision = thread % 2 == 0 ? Precision.Tf32 : Precision.Float32;
            for (var i = 0; i < 500; i++)
            {
                using var _ = PrecisionScope.Enter(precision, DeviceType.CUDA, isForward: true);
                Assert.Equal(precision == Precision.Tf32, IsTf32());
                Thread.Yield();
                Assert.Equal(precision == Precision.Tf32, IsTf32());
            }
        });
        Assert.True(IsTf32());
    }

    [Fact]
    public void The_default_is_that_of_PyTorch()
    {
        TorchRuntime.Initialise();
        using var _ = PrecisionScope.Enter(TestTrials.Config().Precision, DeviceType.CUDA, isForward: true);
        Assert.True(IsTf32());
        Assert.False(Read("_ZNK2at7Context15allowTF32CuBLASEv"));
    }

    [Fact]
    public void A_thread_that_holds_a_precision_gets_no_other()
    {
        using var _ = PrecisionScope.Enter(Precision.Tf32, DeviceType.CUDA, isForward: true);
        Assert.Throws<InvalidOperationException>(() =>
            PrecisionScope.Enter(Precision.Float32, DeviceType.CUDA, isForward: false)
        );
    }

    private static bool IsTf32() => Read("_ZNK2at7Context14allowTF32CuDNNESt8optionalINS_9Float32OpEE");

    /// <summary>Calls a getter of libtorch's context. If it has an optional argument, it gets none.</summary>
    private static unsafe bool Read(string symbol)
    {
        TorchRuntime.Initialise();
        var context = ((delegate* unmanaged<nint>)LibTorch.Symbol("_ZN2at13globalContextEv"))();
        return ((delegate* unmanaged<nint, long, byte>)LibTorch.Symbol(symbol))(context, 0) != 0;
    }
}
