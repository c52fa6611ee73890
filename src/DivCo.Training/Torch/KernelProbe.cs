using System.Runtime.ExceptionServices;
using System.Runtime.InteropServices;
using System.Security.Cryptography;
using TorchSharp;
using static TorchSharp.torch;

namespace DivCo.Training.Torch;

/// <summary>
/// Finds kernels that return different results for the same input on this machine. It runs each kernel repeatedly, at different memory addresses, and on all
/// devices at once, and compares the output bits with those of the first run.
/// </summary>
public static class KernelProbe
{
    private const int Aligned = 64 / sizeof(float);

    /// <summary>Tests all kernels of a trial.</summary>
    /// <param name="device">The device to test.</param>
    /// <param name="devices">Number of devices that compute at the same time. Each is one thread, as in training.</param>
    /// <param name="repetitions">Repetitions of each kernel on each device.</param>
    /// <exception cref="OperationCanceledException"><paramref name="cancel"/> was cancelled. This is checked before each run of a kernel.</exception>
    public static ProbeResult Run(
        ProbeShape shape,
        ComputeDevice device,
        int devices,
        int repetitions,
        CancellationToken cancel
    )
    {
        ArgumentOutOfRangeException.ThrowIfNegativeOrZero(devices);
        ArgumentOutOfRangeException.ThrowIfNegativeOrZero(repetitions);
        return new ProbeResult(
            device.HardwareClass,
            devices,
            repetitions,
            Compare(TrialKernels.Create(shape), device, devices, repetitions, cancel)
        );
    }

    internal static IReadOnlyList<KernelFinding> Compare(
        IReadOnlyList<ProbedKernel> kernels,
        ComputeDevice device,
        int devices,
        int repetitions,
        CancellationToken cancel
    )
    {
        var first = new string[kernels.Count];
        var differs = kernels.Select(_ => new bool[Enum.GetValues<ProbeCondition>().Length]).ToArray();

        // 1. Run all kernels on one device, while the others are idle.
        ProbeThreads.Run(1, _ =>
        {
            for (var kernel = 0; kernel < kernels.Count; kernel++)
            {
                first[kernel] = Bits(kernel, 0);
                for (var i = 1; i <= repetitions; i++)
                {
                    Record(kernel, ProbeCondition.Repeated, Bits(kernel, 0));
                    Record(kernel, ProbeCondition.Moved, Bits(kernel, i * Aligned));
                    Record(kernel, ProbeCondition.Misaligned, Bits(kernel, (2 * i) - 1));
                    PoisonFreeMemory(device);
                    Record(kernel, ProbeCondition.Soiled, Bits(kernel, 0));
                }
            }
        });

        // 2. Run on all devices at once, with a different kernel on each device. In the first repetition, each device is one kernel ahead of the
        // previous device, in the second repetition two kernels, and so on. So in each repetition, other kernels run side by side.
        ProbeThreads.Run(devices, device =>
        {
            for (var i = 0; i < repetitions * kernels.Count; i++)
            {
                var kernel = (i + (device * (1 + (i / kernels.Count)))) % kernels.Count;
                Record(kernel, ProbeCondition.Concurrent, Bits(kernel, 0));
            }
        });

        return
        [
            .. kernels.Select(
                (kernel, index) =>
                    new KernelFinding(
                        kernel.Name,
                        [.. Enum.GetValues<ProbeCondition>().Where(condition => differs[index][(int)condition])]
                    )
            ),
        ];

        string Bits(int kernel, int offset)
        {
            cancel.ThrowIfCancellationRequested();
            return kernels[kernel].Bits(device, offset);
        }

        static void PoisonFreeMemory(ComputeDevice device)
        {
            const int smallest = 16,
                largest = 1 << 17,
                copies = 4;
            using var scope = NewDisposeScope();
            using var nan = double.NaN.ToScalar();
            for (var length = smallest; length <= largest * copies; length += length / copies)
            {
                device.Zeros([length]).fill_(nan);
            }
        }

        void Record(int kernel, ProbeCondition condition, string bits)
        {
            if (bits != first[kernel])
            {
                Volatile.Write(ref differs[kernel][(int)condition], true);
            }
        }
    }
}

/// <summary>The sizes at which kernels are tested. Use those of a trial, because libtorch selects kernels by size.</summary>
/// <param name="ImageSize">Height and width of images in pixels. A power of two, at least 8.</param>
/// <param name="Channels">Channels of images.</param>
/// <param name="Width">
/// Number of feature maps in the first layer. Each further layer has twice as many maps as the layer before, of half the size.
/// </param>
/// <param name="FeatureDim">Number of features of an image.</param>
/// <param name="Rows">Number of images in a call.</param>
public sealed record ProbeShape(int ImageSize, int Channels, int Width, int FeatureDim, int Rows);

/// <summary>The way in which a run of a kernel differs from its first run. The input values are always the same.</summary>
public enum ProbeCondition
{
    /// <summary>No difference. The same device ran the kernel again.</summary>
    Repeated,

    /// <summary>All devices were running kernels at the same time.</summary>
    Concurrent,

    /// <summary>The inputs were at another address. As always in training, the address was a multiple of 64 bytes.</summary>
    Moved,

    /// <summary>Newly allocated memory contained NaN. This finds kernels that read memory before they write to it.</summary>
    Soiled,

    /// <summary>The address of the inputs wasn't a multiple of 64 bytes, which never happens in training.</summary>
    Misaligned,
}

/// <summary>The test result of one kernel.</summary>
/// <param name="Kernel">The operation and its sizes, such as <c>convolution 32x32x3 to 16x16x64</c>.</param>
/// <param name="Differs">The conditions under which the output bits differed from the first run. Empty if they never did.</param>
public sealed record KernelFinding(string Kernel, IReadOnlyList<ProbeCondition> Differs)
{
    /// <summary>
    /// True if the kernel always returned the same result under the conditions of training. Misaligned inputs are ignored, since training has none.
    /// </summary>
    public bool IsDeterministic => Differs.All(condition => condition == ProbeCondition.Misaligned);
}

/// <summary>The test results of all kernels on the devices of this machine.</summary>
public sealed record ProbeResult(
    string HardwareClass,
    int Devices,
    int Repetitions,
    IReadOnlyList<KernelFinding> Kernels
);

/// <summary>A kernel to test.</summary>
/// <param name="Compute">
/// Runs the kernel with inputs from <see cref="ProbeInputs.Next"/>, and returns all outputs. They needn't be contiguous.
/// </param>
internal sealed record ProbedKernel(string Name, Func<ProbeInputs, IReadOnlyList<Tensor>> Compute)
{
    /// <summary>Returns the SHA-256 of the bits of all outputs, in lower-case hexadecimal digits.</summary>
    public string Bits(ComputeDevice device, int offset)
    {
        using var scope = NewDisposeScope();
        using var hash = IncrementalHash.CreateHash(HashAlgorithmName.SHA256);
        foreach (var output in Compute(new ProbeInputs(device, offset)))
        {
            hash.AppendData(MemoryMarshal.AsBytes(ComputeDevice.Read<float>(output).AsSpan()));
        }

        return Convert.ToHexStringLower(hash.GetHashAndReset());
    }
}

/// <summary>Runs work on threads with the same libtorch settings as the threads that train.</summary>
internal static class ProbeThreads
{
    /// <summary>Runs the work on several threads at once and waits for all of them. Then throws the first failure, if any.</summary>
    public static void Run(int count, Action<int> work)
    {
        var failures = new ExceptionDispatchInfo?[count];
        var threads = Enumerable
            .Range(0, count)
            .Select(index => new Thread(() =>
            {
                try
                {
                    TorchRuntime.EnterThread();
                    work(index);
                }
                catch (Exception failure)
                {
                    failures[index] = ExceptionDispatchInfo.Capture(failure);
                }
            })
            {
                IsBackground = true,
            })
            .ToList();
        threads.ForEach(thread => thread.Start());
        threads.ForEach(thread => thread.Join());
        failures.FirstOrDefault(failure => failure is not null)?.Throw();
    }
}

/// <summary>
/// The inputs of one run of a kernel. The values are the same in every run. They start at a given offset in memory that libtorch has allocated.
/// </summary>
/// <param name="offset">Offset in elements of 4 bytes.</param>
internal sealed class ProbeInputs(ComputeDevice device, int offset)
{
    private const float Scale = 1f / (1u << 31);

    private uint _drawn;

    public ComputeDevice Device => device;

    /// <summary>Creates the next input: float32, uniform in [-1, 1).</summary>
    public Tensor Next(params long[] shape)
    {
        var length = checked((int)shape.Aggregate(1L, (product, size) => product * size));
        var memory = new HostTensor<float>(offset + length);
        var values = memory.Values[offset..];
        for (var i = 0; i < length; i += 4)
        {
            var (x0, x1, x2, x3) = Philox.Block((uint)i, _drawn, 0, 0, key: 0);
            ReadOnlySpan<float> block = [(int)x0 * Scale, (int)x1 * Scale, (int)x2 * Scale, (int)x3 * Scale];
            block[..Math.Min(4, length - i)].CopyTo(values[i..]);
        }

        _drawn++;
        return device.Upload(memory).narrow(0, offset, length).view(shape);
    }
}
