using System.Runtime.InteropServices;
using DivCo.Cluster.Trials;
using DivCo.Training.Steps;

namespace DivCo.Cluster.Tests.Trials;

/// <summary>Tests how errors of a device are classified. The messages are those of libtorch 2.10.</summary>
public sealed class DeviceFailureTests
{
    [Theory]
    [InlineData(
        "CUDA error: an illegal memory access was encountered\nCUDA kernel errors might be asynchronously reported at some other API call",
        true
    )]
    [InlineData("CUDA error: uncorrectable ECC error encountered", true)]
    [InlineData("CUDA error: device-side assert triggered", true)]
    [InlineData("CUDA error: invalid argument", false)]
    [InlineData("CUDA out of memory. Tried to allocate 20.00 MiB.", false)]
    [InlineData("The size of tensor a (3) must match the size of tensor b (4)", false)]
    public void Only_what_breaks_the_context_ends_the_process(string message, bool isLost) =>
        Assert.Equal(isLost, DeviceFailure.IsLostGpu(message));

    [Theory]
    [InlineData(
        "CUDA out of memory. Tried to allocate 2.50 GiB. GPU 0 has a total capacity of 139.72 GiB of which 1.94 GiB is free. Process 7 has 137.78 GiB memory in use.",
        "GPU memory",
        "2.50 GiB",
        "1.94 GiB",
        "139.72 GiB"
    )]
    [InlineData(
        "Out of memory. Tried to allocate 512.00 MiB. GPU 1 has a total capacity of 79.10 GiB of which 3.00 MiB is free. Of the allocated memory 70.00 GiB is allocated by PyTorch",
        "GPU memory",
        "512.00 MiB",
        "3.00 MiB",
        "79.10 GiB"
    )]
    [InlineData(
        "[enforce fail at alloc_cpu.cpp:124] err == 0. DefaultCPUAllocator: can't allocate memory: you tried to allocate 1073741824 bytes. Error code 12 (Cannot allocate memory)",
        "memory",
        "1024 MiB"
    )]
    [InlineData("CUDA error: CUBLAS_STATUS_ALLOC_FAILED when calling `cublasCreate(handle)`", "device", "memory")]
    public void Out_of_memory_says_what_was_asked_what_is_free_and_what_to_change(
        string message,
        params string[] values
    )
    {
        var judged = DeviceFailure.Classify(new TorchException(message), shards: 1, ActivationMemory.AllShards);
        Assert.Equal(QuorumExit.Refused, judged.Exit);
        Assert.Mentions(judged.Reason, values);
        Assert.Contains("trial.shards", judged.Reason, StringComparison.Ordinal);
    }

    [Fact]
    public void After_running_out_of_memory_a_device_retries_with_the_activations_of_one_shard()
    {
        var full = new TorchException("CUDA out of memory. Tried to allocate 20.00 MiB.");
        var (exit, _, next) = DeviceFailure.Classify(full, shards: 2, ActivationMemory.AllShards);
        Assert.Equal((QuorumExit.Failed, ActivationMemory.OneShard), (exit, next));
        Assert.Equal(QuorumExit.Refused, DeviceFailure.Classify(full, shards: 2, next).Exit);
    }

    [Fact]
    public void Other_failures_are_retried_and_keep_their_message() =>
        Assert.Equal(
            (QuorumExit.Failed, "no such file", ActivationMemory.AllShards),
            DeviceFailure.Classify(new IOException("no such file"), 2, ActivationMemory.AllShards)
        );

    /// <summary>TorchSharp throws ExternalException itself. Code analysis forbids creating one here, so the tests use a subclass.</summary>
    private sealed class TorchException(string message) : ExternalException(message);
}
