using System.Runtime.InteropServices;
using DivCo.Training.Config;
using DivCo.Training.Torch;
using static DivCo.Training.Tasks.Exported.ExportedNetworkException;
using static TorchSharp.torch;

namespace DivCo.Training.Tasks.Exported;

/// <summary>
/// Tests an exported network before it is trained: compiles it, calls it with different numbers of rows, and computes a gradient. Run this in a separate
/// process, because libtorch ends the process if it can't compile a network.
/// </summary>
public static class NetworkCheck
{
    private const int UnknownSide = 32;
    private const int FewRows = 2;

    /// <summary>A second size of the batch. Few layers have this size, so it doesn't fit by accident.</summary>
    private const int MoreRows = 5;

    /// <summary>
    /// Calls an exported network with batches of different sizes, and checks the results. Tests all versions of the compiled network: for CPUs
    /// and for GPUs, with and without second derivatives.
    /// </summary>
    /// <param name="path">Path of a file written by <c>torch.export.save</c>.</param>
    /// <returns>
    /// The reason why GPUs can't train the network, worded like the message of <see cref="ExportedNetworkException"/>. Null if GPUs can train it.
    /// </returns>
    /// <exception cref="ExportedNetworkException">The network can't be trained. The message says why and what to do.</exception>
    public static string? Run(string path, NetworkUse use = NetworkUse.Training)
    {
        var archive = ExportedArchive.Read(path);
        var network = new ExportedNetwork(archive, "network", ComputeDevice.Cpu);
        var isTrained = use == NetworkUse.Training && !network.IsMetric;
        if (isTrained)
        {
            TryTraining(network, FewRows);
            TryEvaluation(network, MoreRows, checksValues: false);
        }
        else
        {
            TryEvaluation(network, FewRows, checksValues: use != NetworkUse.Outline);
        }

        try
        {
            // The versions for GPUs also run on the CPU, so they can be tested here.
            HashSet<string> tested = [network.TorchScript];
            foreach (var (isForGpus, isForR1) in ((bool, bool)[])[(false, isTrained), (true, false)])
            {
                var script = TorchScriptWriter.Write(archive.Program.GraphModule.Graph, isForGpus, isForR1);
                _ = CompiledScripts.Get(script).Value;
                if (isTrained && tested.Add(script))
                {
                    TryTraining(new(archive, "network", ComputeDevice.Cpu, false, isForGpus, isForR1), FewRows);
                }
            }

            return null;
        }
        catch (ExportedNetworkException e)
        {
            return e.Message;
        }
    }

    /// <summary>
    /// Tests whether a network that passed <see cref="Run"/> also works with a single row. Networks with batch norm after a linear layer fail
    /// this test.
    /// </summary>
    /// <exception cref="ExportedNetworkException">The network doesn't work with one row. The message says why and what to do.</exception>
    internal static void RunOneRow(string path)
    {
        try
        {
            TryTraining(new ExportedNetwork(ExportedArchive.Read(path), "network", ComputeDevice.Cpu), rows: 1);
        }
        catch (ExportedNetworkException e)
        {
            throw new ExportedNetworkException(
                $"{e.Message}. Use a larger batch_size or a lower shards.data, so that each call has more rows",
                e
            );
        }
    }

    /// <summary>
    /// Runs the forward and backward passes of a training step with a network that passed <see cref="Run"/>. A generator also makes
    /// sample images.
    /// </summary>
    /// <param name="network">A network that a task has opened on <paramref name="device"/>.</param>
    /// <param name="device">The device, with the trial's precision.</param>
    /// <exception cref="ExportedNetworkException">libtorch refuses an operator. The message names the layer and what to change.</exception>
    /// <exception cref="ExternalException">The device has failed, or is out of memory.</exception>
    internal static void RunLikeTraining(ExportedNetwork network, ComputeDevice device, bool withR1)
    {
        var isBf16 = device.Precision == Precision.Bf16;
        if (device.IsCpu && !isBf16 && !withR1)
        {
            return;
        }

        var rows = FewRows;
        try
        {
            WithState(network, device, rows, Train);
        }
        catch (ExternalException e) when (TorchError.MustRepeat(e))
        {
            string?[] fixes =
            [
                "use other operators there",
                withR1 ? "set r1: 0" : null,
                isBf16 ? "use precision: tf32" : null,
                device.IsCpu || withR1 ? null : "train on CPUs (--devices cpu)",
            ];
            throw new ExportedNetworkException(
                $"{network.FindLayer(e)} fails on {device}: {Quote(e).TrimEnd('.')}; {string.Join(", or ", fixes.OfType<string>())}",
                e
            );
        }

        void Train(FlatTensors parameters, CallBuffers statistics)
        {
            Tensor[] inputs = [.. network.TaskInputs.Select(input => CreateInput([rows, .. input.Shape], device))];

            // Real images are float32. Generated ones have the generator's type, and the gradient must reach them.
            var images = network.TaskInputs[0].Name == "images" ? inputs[0].requires_grad_() : null;
            if (images is null)
            {
                _ = device.Evaluate(() => network.Call(parameters.Constants, new(statistics.Kept, null), inputs));
            }

            List<Tensor> terms = [];
            using (device.Forward())
            {
                foreach (var type in (ScalarType[])(isBf16 && images is not null ? [float32, bfloat16] : [float32]))
                {
                    var outputs = network.Call(
                        parameters.Leaves,
                        statistics,
                        [inputs[0].to(type).clone(), .. inputs[1..]]
                    );
                    terms.AddRange(outputs.Select(output => output.to(float64).sum()));
                    terms.AddRange(
                        withR1 && type == float32 ? [GradientPenalty.Sum(outputs[network.Logits], images!)] : []
                    );
                }
            }

            using (device.Backward())
            {
                autograd.backward(stack(terms).sum());
            }
        }
    }

    /// <summary>Runs a metric that passed <see cref="Run"/> on a device.</summary>
    /// <inheritdoc cref="RunLikeTraining" path="/exception"/>
    internal static void RunMetric(ExportedMetric metric, ComputeDevice device)
    {
        var network = metric.Network;
        using var scope = NewDisposeScope();
        var inputs = network
            .TaskInputs.DistinctBy(input => input.Name)
            .ToDictionary(input => input.Name, input => CreateInput([FewRows, .. input.Shape], device).abs());
        try
        {
            _ = metric.Sum(inputs);
        }
        catch (ExternalException e) when (TorchError.MustRepeat(e))
        {
            throw new ExportedNetworkException(
                $"{network.FindLayer(e)} fails on {device}: {Quote(e).TrimEnd('.')}; use other operators there",
                e
            );
        }
    }

    /// <summary>
    /// Returns the names of the parameters that no gradient reaches, in a network that passed <see cref="Run"/>. Only the graph
    /// decides: a gradient that happens to be 0, as behind a gate that starts closed, counts as a gradient.
    /// </summary>
    /// <exception cref="ExportedNetworkException">libtorch refuses an operator.</exception>
    internal static IReadOnlyList<string> FindUntrained(string path)
    {
        const string Prefix = "network";
        var archive = ExportedArchive.Read(path);
        var variant = GraphVariant.WithoutZeroGradients(archive);
        var network = new ExportedNetwork(archive, Prefix, ComputeDevice.Cpu, variant: variant);
        var rows = FewRows;
        List<string> untrained = [];
        WithState(network, ComputeDevice.Cpu, rows, (parameters, statistics) =>
        {
            try
            {
                var outputs = network.Call(parameters.Leaves, statistics, CreateInputs(network, rows));

                // The contrastive term compares a discriminator's second output, but only trains the generator.
                if (outputs[0].requires_grad)
                {
                    autograd.backward(outputs[0].sum());
                }
            }
            catch (ExternalException e) when (TorchError.MustRepeat(e))
            {
                throw new ExportedNetworkException($"{network.FindLayer(e)} fails in a training step: {Quote(e)}", e);
            }

            var names = network.Parameters.Tensors.Select(tensor => tensor.Name);
            untrained.AddRange(names.Where(name => parameters.Leaves[name].grad is null));
        });
        return untrained.ConvertAll(name => name[(Prefix.Length + 1)..]);
    }

    /// <summary>Checks that the generator's gradient can pass through an encoder that passed <see cref="Run"/>.</summary>
    /// <exception cref="ExportedNetworkException">The encoder cuts the gradient, or libtorch refuses an operator.</exception>
    internal static void RequireInputGradient(string path)
    {
        var archive = ExportedArchive.Read(path);
        var variant = GraphVariant.WithoutZeroGradients(archive);
        var network = new ExportedNetwork(archive, "network", ComputeDevice.Cpu, variant: variant);
        TryOnCpu(network, FewRows, (parameters, statistics) =>
        {
            var images = CreateInputs(network, FewRows)[0].requires_grad_();
            var features = network.Call(parameters.Constants, new(statistics.Kept, Result: null), images.clone())[0];
            if (!features.requires_grad)
            {
                throw new ExportedNetworkException(
                    "no gradient reaches its input, so the contrastive term can't train the generator; export it without torch.no_grad(), detach() and rounding"
                );
            }

            autograd.backward(features.sum());
        });
    }

    /// <summary>Calls a network twice in training mode, and computes a gradient.</summary>
    private static void TryTraining(ExportedNetwork network, int rows) =>
        TryOnCpu(network, rows, (parameters, statistics) => CheckTraining(network, parameters, statistics, rows));

    /// <summary>Calls a network once in evaluation mode.</summary>
    private static void TryEvaluation(ExportedNetwork network, int rows, bool checksValues) =>
        TryOnCpu(network, rows, (parameters, statistics) =>
        {
            // Cross entropy, for example, refuses negative targets.
            var inputs = CreateInputs(network, rows).Select(input => network.IsMetric ? input.abs() : input);
            var outputs = CallWithoutWrites(network, parameters, new(statistics.Kept, Result: null), [.. inputs]);
            CheckOutputs(network, outputs, rows, checksValues);
        });

    private static void TryOnCpu(ExportedNetwork network, int rows, Action<FlatTensors, CallBuffers> test)
    {
        try
        {
            WithState(network, ComputeDevice.Cpu, rows, test);
        }
        catch (ExternalException e)
        {
            throw new ExportedNetworkException(
                $"{network.FindLayer(e)} fails when called with {rows} {(rows == 1 ? "row" : "rows")}: {Quote(e)}",
                e
            );
        }
    }

    /// <summary>Runs a test with the network's parameters, and with the buffers and dropout masks of a training call.</summary>
    private static void WithState(
        ExportedNetwork network,
        ComputeDevice device,
        int rows,
        Action<FlatTensors, CallBuffers> test
    )
    {
        TorchRuntime.EnterThread();
        using var parameters = InitialWeights.Create(network.Parameters, 0, device);
        using var buffers = network.Buffers.Length == 0 ? null : InitialWeights.Create(network.Buffers, 0, device);
        using var changes = buffers is null ? null : new FlatTensors(buffers.Layout, device);
        using var scope = NewDisposeScope();
        SampleRow[] samples = [.. Enumerable.Range(0, rows).Select(row => new SampleRow(row, SampleRow.Query))];
        var addresses = device.Upload(RandomLayer.CreateAddresses(StreamPurpose.GeneratorDropout, time: 0, samples));
        var masks = RandomLayer.Draw(network.RandomLayers, device, seed: 0, addresses);
        test(parameters, new CallBuffers(buffers, changes) { Masks = masks.Length == 0 ? null : masks });
    }

    private static void CheckTraining(ExportedNetwork network, FlatTensors parameters, CallBuffers statistics, int rows)
    {
        var inputs = CreateInputs(network, rows);
        var outputs = CallWithoutWrites(network, parameters, statistics, inputs);
        if (statistics.Result is { } changes && !ComputeDevice.Read<bool>(changes.Buffer.isfinite().all())[0])
        {
            throw new ExportedNetworkException(
                rows == 1
                    ? "its running statistics aren't finite after a call with 1 row: batch norm needs at least two values for each channel"
                    : "its buffers aren't finite after a call; export it with finite weights"
            );
        }

        CheckOutputs(network, outputs, rows, checksValues: true);
        var changesInputs = inputs.Zip(CreateInputs(network, rows), AreEqual).Contains(false);
        var again = network.Call(parameters.Leaves, statistics, inputs);
        for (var i = 0; i < outputs.Length; i++)
        {
            if (!AreEqual(outputs[i], again[i]))
            {
                throw new ExportedNetworkException(
                    changesInputs
                        ? "it changes an input in place, so a second call gives another result; compute with a copy, such as x = x + 1 instead of x += 1"
                        : $"its output {i + 1} differs between two calls with the same inputs; use only latents, dropout, torch.randn and torch.rand for randomness"
                );
            }
        }

        Tensor[] leaves = [.. parameters.Leaves.Values];
        if (leaves.Length == 0)
        {
            return; // the trial decides whether a network in this role may be frozen
        }

        if (outputs[0].requires_grad)
        {
            autograd.backward(outputs[0].sum(), inputs: leaves);
        }

        if (Array.TrueForAll(leaves, leaf => leaf.grad is null))
        {
            throw new ExportedNetworkException(
                "no gradient reaches its parameters; export it without torch.no_grad() and detach()"
            );
        }
    }

    private static bool AreEqual(Tensor first, Tensor second) => ComputeDevice.Read<bool>(first.eq(second).all())[0];

    private static void CheckOutputs(ExportedNetwork network, Tensor[] outputs, int rows, bool checksValues)
    {
        for (var i = 0; i < outputs.Length; i++)
        {
            var output = outputs[i];
            var shape = network.Outputs[i];
            if (
                output.shape[0] != rows
                || output.shape.Length != shape.Length
                || output.shape.Zip(shape).Any(size => size.Second is { } fixedSize && fixedSize != size.First)
            )
            {
                throw new ExportedNetworkException(
                    $"it returns {output.shape[0]} rows of shape [{string.Join(", ", output.shape.Skip(1))}] for {rows} input rows; a network must return one row for each input row"
                );
            }

            if (checksValues && !ComputeDevice.Read<bool>(output.isfinite().all())[0])
            {
                throw new ExportedNetworkException(
                    $"its output {i + 1} isn't finite with the weights in the file; export it with other weights"
                );
            }
        }
    }

    /// <summary>Calls a network, and refuses it if it writes to its parameters.</summary>
    private static Tensor[] CallWithoutWrites(
        ExportedNetwork network,
        FlatTensors parameters,
        CallBuffers statistics,
        Tensor[] inputs
    )
    {
        // The gradient of this sum needs every parameter. So autograd notices any write, even one that leaves the values as they are.
        var factor = CreateInput([1]).requires_grad_();
        var sum = stack([factor.sum(), .. parameters.Leaves.Values.Select(leaf => factor.mul(leaf.flatten()[0]).sum())])
            .sum();
        var outputs = network.Call(parameters.Leaves, statistics, inputs);
        try
        {
            autograd.backward(sum, inputs: [factor]);
            return outputs;
        }
        catch (ExternalException e)
        {
            throw new ExportedNetworkException(
                "it changes its own parameters in forward, but only the optimizer may change them; compute with a changed copy instead, such as weight.clamp(-0.01, 0.01), or keep the tensor in a buffer",
                e
            );
        }
    }

    /// <summary>Creates inputs in the shapes that the file has.</summary>
    private static Tensor[] CreateInputs(ExportedNetwork network, int rows) =>
        [
            .. network.Inputs.Select(shape =>
                CreateInput([rows, .. shape.Skip(1).Select(size => size ?? (shape.Length == 2 ? 1 : UnknownSide))])
            ),
        ];

    /// <summary>Creates a tensor with fixed values between -1 and 1.</summary>
    private static Tensor CreateInput(long[] shape, ComputeDevice? device = null)
    {
        var values = new float[shape.Aggregate(1L, (product, size) => checked(product * size))];
        for (var i = 0; i < values.Length; i++)
        {
            values[i] = MathF.Sin(i);
        }

        return (device ?? ComputeDevice.Cpu).From<float>(values, shape);
    }
}
