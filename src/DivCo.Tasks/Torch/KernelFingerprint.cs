using System.Runtime.InteropServices;
using System.Security.Cryptography;
using DivCo.Platform;
using DivCo.Sweeps.Settings;
using static TorchSharp.torch;

namespace DivCo.Tasks.Torch;

/// <summary>
/// Hashes of what a device's kernels compute, one for each precision. They separate devices whose descriptions are equal, but whose results
/// aren't. For example, MKL chooses other kernels on AMD's processors than on Intel's.
/// </summary>
/// <param name="Tf32">Null on a CPU, which computes tf32 as float32.</param>
internal sealed record KernelFingerprint(string Float32, string? Tf32, string Bf16)
{
    private const int Digits = 12;
    private const int InputCount = 1 << 19;
    private const int HostInputCount = 4096;

    // Each tensor starts at another place among the inputs, so that no two are equal.
    private const int InputShift = 1009;

    private static readonly Dictionary<string, KernelFingerprint> _byDescription = [];
    private static readonly Lock _measuring = new();

    /// <summary>Returns the fingerprint of a device. A process measures it once for each kind of device.</summary>
    /// <inheritdoc cref="Measure" path="/exception"/>
    public static KernelFingerprint For(ComputeDevice device)
    {
        lock (_measuring)
        {
            if (!_byDescription.TryGetValue(device.Description, out var fingerprint))
            {
                fingerprint = Measure(device);
                _byDescription.Add(device.Description, fingerprint);
            }

            return fingerprint;
        }
    }

    /// <summary>
    /// Measures a device on a new thread. So the caller's settings for gradients and autocast don't apply. And cuDNN's choices of kernels, which each
    /// thread caches, neither come from a training nor reach one.
    /// </summary>
    /// <exception cref="TorchUnusableException">The device has failed, or ran short of memory.</exception>
    public static KernelFingerprint Measure(ComputeDevice device) =>
        Task
            .Factory.StartNew(
                () => MeasureHere(device),
                CancellationToken.None,
                TaskCreationOptions.LongRunning,
                TaskScheduler.Default
            )
            .GetAwaiter()
            .GetResult();

    /// <summary>Returns the fingerprint as parts of a hardware class.</summary>
    public override string ToString() =>
        Tf32 is null
            ? $"float32 kernels {Float32}; bf16 kernels {Bf16}"
            : $"float32 kernels {Float32}; tf32 kernels {Tf32}; bf16 kernels {Bf16}";

    private static KernelFingerprint MeasureHere(ComputeDevice device)
    {
        Thread.CurrentThread.Name = "fingerprint";
        TorchRuntime.EnterThread();
        try
        {
            var fingerprint = device.ComputeExactly(() => HashAll(device));
            device.ReleaseMemory();
            return fingerprint;
        }
        catch (GpuOutOfMemoryException e)
        {
            throw new TorchUnusableException(
                $"can't measure the hardware class of {device}: {e.Message}; free its memory, or exclude it with --devices"
            );
        }
        catch (ExternalException e)
        {
            throw new TorchUnusableException($"can't measure the hardware class of {device}: {TorchError.Describe(e)}");
        }
    }

    private static KernelFingerprint HashAll(ComputeDevice device)
    {
        using var scope = NewDisposeScope();
        var numbers = CreateInputs();
        var inputs = device.From<float>(numbers, InputCount);
        var host = ComputeOnHost(numbers.AsSpan(0, HostInputCount));
        if (device.IsCpu)
        {
            return new(
                Hash(Precision.Float32, KernelSample.ForCpus),
                Tf32: null,
                Hash(Precision.Bf16, KernelSample.Few)
            );
        }

        var ofGpu = KernelSample.ForGpus;
        return new(Hash(Precision.Float32, ofGpu), Hash(Precision.Tf32, ofGpu), Hash(Precision.Bf16, ofGpu));

        string Hash(Precision precision, IEnumerable<KernelSample> samples)
        {
            using var hash = IncrementalHash.CreateHash(HashAlgorithmName.SHA256);
            hash.AppendData(MemoryMarshal.AsBytes<double>(host));
            var refused = 0;
            foreach (var sample in samples)
            {
                refused += TryAppend(hash, sample, device.WithPrecision(precision), inputs) ? 0 : 1;
            }

            var digits = Convert.ToHexStringLower(hash.GetHashAndReset())[..Digits];
            return refused == 0 ? digits : $"{digits}, {refused} refused";
        }
    }

    /// <summary>Returns false if the device refuses the sample. Old GPUs lack kernels for bfloat16, but can train in the other precisions.</summary>
    private static bool TryAppend(IncrementalHash hash, KernelSample sample, ComputeDevice device, Tensor inputs)
    {
        using var scope = NewDisposeScope();
        try
        {
            foreach (var result in Compute(sample, device, inputs))
            {
                hash.AppendData(ReadBytes(result));
            }

            return true;
        }
        catch (ExternalException e) when (TorchError.FindOutOfMemory(e) is null)
        {
            // cuBLAS and cuDNN report a lost GPU like a missing kernel.
            device.ThrowIfLost();
            hash.AppendData("refused"u8);
            return false;
        }
    }

    /// <summary>Returns a sample's output, and the gradient of each argument.</summary>
    private static Tensor[] Compute(KernelSample sample, ComputeDevice device, Tensor inputs)
    {
        Tensor[] arguments = [.. sample.Shapes.Select((shape, place) => Cut(inputs, shape, place).requires_grad_())];
        Tensor output;
        using (device.Forward())
        {
            output = sample.Compute(arguments);
        }

        var slope = Cut(inputs, output.shape, arguments.Length).to(output.dtype);
        using (device.Backward())
        {
            LibTorch.OnThisThread(() => autograd.backward([output], [slope], inputs: arguments));
        }

        return [output, .. arguments.Select(argument => argument.grad!)];
    }

    private static Tensor Cut(Tensor inputs, long[] shape, int place) =>
        inputs.narrow(0, place * InputShift, shape.Aggregate((product, size) => product * size)).view(shape).clone();

    private static ReadOnlySpan<byte> ReadBytes(Tensor tensor) =>
        tensor.dtype == float64
            ? MemoryMarshal.AsBytes<double>(ComputeDevice.Read<double>(tensor))
            : MemoryMarshal.AsBytes<float>(ComputeDevice.Read<float>(tensor.to(float32)));

    /// <summary>Returns scattered numbers between -1 and 1. They come from integers, so they are the same on every machine.</summary>
    private static float[] CreateInputs()
    {
        var numbers = new float[InputCount];
        var state = 1u;
        for (var i = 0; i < numbers.Length; i++)
        {
            state = unchecked((state * 1664525) + 1013904223);
            numbers[i] = unchecked((int)state) / (float)int.MaxValue;
        }

        return numbers;
    }

    /// <summary>Calls the functions of libc with which the host draws random numbers for every device. libc chooses them by the processor.</summary>
    private static double[] ComputeOnHost(ReadOnlySpan<float> numbers)
    {
        List<double> results = [];
        foreach (double number in numbers)
        {
            var positive = Math.Abs(number);
            results.AddRange(Math.Log(positive), Math.Exp(number), Math.Pow(positive, number));
            results.AddRange(Math.Sin(Math.Tau * number), Math.Cos(Math.Tau * number));
        }

        return [.. results];
    }
}
