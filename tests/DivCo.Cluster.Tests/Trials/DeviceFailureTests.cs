using System.Net.Sockets;
using System.Runtime.InteropServices;
using DivCo.Platform;
using DivCo.Workers;

namespace DivCo.Cluster.Tests.Trials;

/// <summary>
/// Tests how errors of a device are described. The folder Errors has the whole messages that libtorch 2.10 for CUDA gave on the null GPU, with file
/// names in place of paths.
/// </summary>
public sealed class DeviceFailureTests
{
    [Theory]
    [InlineData("allocator-out-of-memory", "256.00 GiB", "79.94 GiB", "80.00 GiB")]
    [InlineData("runtime-out-of-memory", "CUDA error: out of memory")]
    [InlineData("no-derivative", "_cdist_backward")]
    [InlineData("invalid-argument", "CUDA error: invalid argument")]
    [InlineData("lost-in-cudnn", "engine")]
    public void An_error_becomes_one_line(string error, params string[] values)
    {
        var reason = DeviceFailure.Describe(Recorded(error));
        Assert.Mentions(reason, values);
        Assert.DoesNotContain('\n', reason);
    }

    /// <param name="answers">The errors of the next calls to the GPU. Later calls succeed.</param>
    [Theory]
    [InlineData(null)]
    [InlineData(null, "invalid-argument")]
    [InlineData(null, "runtime-out-of-memory", "runtime-out-of-memory")]
    [InlineData(null, "allocator-out-of-memory", "allocator-out-of-memory")]
    [InlineData("CUDA error: an illegal memory access was encountered", "lost", "lost")]
    public void Only_a_GPU_that_no_longer_computes_ends_the_process(string? loss, params string[] answers)
    {
        var errors = new Queue<string>(answers);
        Assert.Equal(loss, DeviceFailure.FindLoss(Compute));

        void Compute()
        {
            if (errors.TryDequeue(out var error))
            {
                throw Recorded(error);
            }
        }
    }

    /// <summary>.NET derives this exception from the type that libtorch's errors have.</summary>
    [Fact]
    public void An_error_of_a_socket_is_not_from_libtorch() =>
        Assert.False(TorchError.IsFromLibtorch(new SocketException(111)));

    /// <summary>These are the first lines of messages from later versions of libtorch, from its CPU allocator, from cuBLAS, and from a MIG instance.</summary>
    [Theory]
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
    [InlineData(
        "NVML_SUCCESS == r INTERNAL ASSERT FAILED at \"/pytorch/c10/cuda/CUDACachingAllocator.cpp\":1154, please report a bug to PyTorch.",
        "GPU memory",
        "NVML"
    )]
    public void Out_of_memory_says_what_was_asked_and_what_is_free(string message, params string[] values) =>
        Assert.Mentions(DeviceFailure.Describe(new TorchException(message)), values);

    [Fact]
    public void Other_failures_keep_their_message() =>
        Assert.Equal("no such file", DeviceFailure.Describe(new IOException("no such file")));

    private static TorchException Recorded(string name) =>
        new(File.ReadAllText(Path.Combine(AppContext.BaseDirectory, "Trials", "Errors", $"{name}.txt")));

    /// <summary>TorchSharp throws ExternalException itself. Code analysis forbids creating one here, so the tests use a subclass.</summary>
    private sealed class TorchException(string message) : ExternalException(message);
}
