using System.Globalization;
using System.Runtime.InteropServices;
using DivCo.Training.Config;
using DivCo.Training.Torch;
using static DivCo.Training.Tasks.Exported.ExportedNetworkException;
using static TorchSharp.torch;

namespace DivCo.Training.Tasks.Exported;

/// <summary>
/// A network exported from PyTorch, as a function of parameters, buffers and inputs. In checkpoints, the name of a parameter or buffer is a prefix
/// plus its name in the <c>state_dict</c> of the original module.
/// </summary>
internal sealed class ExportedNetwork
{
    private const int LongestName = 400;

    private readonly Graph _graph;
    private readonly string _prefix;
    private readonly ComputeDevice _device;
    private readonly Lazy<jit.CompilationUnit> _functions;
    private readonly Func<Arguments, Tensor>[] _arguments;
    private InputForm _form = InputForm.AsGiven;
    private bool _takesClassNumbers;

    /// <summary>Builds the network from an archive.</summary>
    /// <param name="prefix">Name of the network in checkpoints.</param>
    /// <param name="isDrawn">
    /// True to start with random parameters, drawn from the trial's seed with the mean and standard deviation that each tensor has in the file. False
    /// to start with the values in the file.
    /// </param>
    /// <param name="device">Device that runs the network.</param>
    /// <param name="isForGpus">True to compile the network for GPUs. Null to decide by <paramref name="device"/>.</param>
    /// <param name="isForR1">True if the network needs second derivatives.</param>
    /// <param name="faults">Gets the errors that still allow checks of the inputs and outputs. Null to throw them.</param>
    /// <param name="variant">The graph to run. Null for the one in the file.</param>
    /// <exception cref="ExportedNetworkException">An operator isn't allowed, or the network doesn't accept a varying number of rows.</exception>
    /// <remarks>
    /// The first call compiles the network. If libtorch can't compile it, libtorch ends the process. So check new files in a separate process first,
    /// with <see cref="NetworkCheck"/>.
    /// </remarks>
    public ExportedNetwork(
        ExportedArchive archive,
        string prefix,
        ComputeDevice device,
        bool isDrawn = false,
        bool? isForGpus = null,
        bool isForR1 = false,
        NetworkFaults? faults = null,
        GraphVariant? variant = null
    )
    {
        var found = faults ?? new NetworkFaults();
        variant ??= GraphVariant.AsWritten(archive);
        _graph = variant.Graph;
        _prefix = prefix;
        _device = device;
        Roles = archive.Roles;
        Logits = variant.Logits;
        var specs = archive.Program.GraphModule.Signature.InputSpecs;
        if (
            specs.Count != _graph.Inputs.Count
            || archive.Program.GraphModule.Signature.OutputSpecs.Any(output => output.UserOutput is null)
        )
        {
            throw new ExportedNetworkException(
                "it was changed after the export (by run_decompositions or another pass); save the unchanged result of torch.export.export"
            );
        }

        Inputs =
        [
            .. specs.Where(spec => spec.UserInput is not null).Select(spec => _graph.InputShape(spec.UserInput!.Arg)),
        ];
        Outputs = [.. archive.Program.GraphModule.Graph.Outputs.Select(_graph.ShapeOf)];
        if (Inputs.Concat(Outputs).FirstOrDefault(shape => shape is [not null, ..]) is { } fixedShape)
        {
            found.Add(
                $"it was exported for exactly {fixedShape[0]} rows, but the number of rows must be able to vary; pass dynamic_shapes to torch.export.export, as docs/networks.md shows"
            );
        }

        if (
            specs
                .Where(spec => spec.Parameter is not null)
                .Select(spec => spec.Parameter!.ParameterName)
                .GroupBy(name => archive.Tensors.GetValueOrDefault(name)?.Location ?? name)
                .FirstOrDefault(group => group.Count() > 1) is
            { } shared
        )
        {
            found.Add(
                $"its parameters {Quote(string.Join(" and ", shared))} share one tensor, which isn't supported; give each layer its own"
            );
        }

        List<TensorSpec> parameters = [],
            buffers = [];
        var input = 0;
        _arguments = [.. specs.Select(spec => ArgumentOf(spec))];
        Parameters = new TensorLayout(parameters);
        Buffers = new TensorLayout(buffers);

        var first = specs.ToList().FindIndex(spec => spec.UserInput is not null);
        if (
            found.Try(() => TorchScript = TorchScriptWriter.Write(_graph, isForGpus ?? !device.IsCpu, isForR1))
            && !IsMetric
            && !TorchScriptWriter.Uses(TorchScript, first)
        )
        {
            found.Add(
                "it doesn't use its first input; torch.export merges inputs that are the same tensor, so export it with a separate tensor for each input"
            );
        }

        found.Try(() => RandomLayers = RandomLayer.Find(_graph));
        if (faults is null)
        {
            found.ThrowIfAny();
        }

        _functions = CompiledScripts.Get(TorchScript);

        Func<Arguments, Tensor> ArgumentOf(InputSpec spec)
        {
            if (spec.UserInput is not null)
            {
                var place = input++;
                _takesClassNumbers |= _graph.IsClassNumber(spec.UserInput.Arg);
                return _graph.IsClassNumber(spec.UserInput.Arg)
                    ? call => call.Inputs[place].argmax(1)
                    : call => call.Inputs[place];
            }

            var name = spec.Parameter?.ParameterName
                ?? spec.Buffer?.BufferName
                ?? spec.TensorConstant?.TensorConstantName
                ?? throw new ExportedNetworkException("one of its inputs isn't a tensor; all inputs must be tensors");
            if (!archive.Tensors.TryGetValue(name, out var tensor) && !archive.Constants.TryGetValue(name, out tensor))
            {
                throw new ExportedNetworkException(
                    $"it is incomplete: the values of {Quote(name)} are missing; save the network again"
                );
            }

            if (name.Length > LongestName || name.Any(letter => letter is <= ' ' or > '~' or '"' or '\\'))
            {
                throw new ExportedNetworkException(
                    $"its tensor {Quote(name)} has a name that checkpoints can't store; use at most {LongestName} letters, digits, dots and underscores"
                );
            }

            var fullName = $"{prefix}.{name}";
            if (tensor.Type != ScalarType.Float32 || spec.TensorConstant is not null)
            {
                // The network may change the tensor, so each call gets a copy. It's made on the device, because a CUDA graph can't upload.
                var kept = new Lazy<Tensor>(
                    () => tensor.ToTensor(device).DetachFromDisposeScope(),
                    LazyThreadSafetyMode.PublicationOnly
                );
                return _ => kept.Value.clone();
            }

            var isParameter = spec.Parameter is not null && tensor.IsTrained;
            (isParameter ? parameters : buffers).Add(
                new TensorSpec(
                    fullName,
                    tensor.Shape,
                    isDrawn && isParameter
                        ? InitialValue.Like(tensor.ReadFloats())
                        : InitialValue.Given(tensor.ReadFloats())
                )
                {
                    Update = StateUpdate.Sum,
                }
            );
            return isParameter ? call => call.Parameters[fullName] : call => call.Buffers![fullName];
        }
    }

    /// <summary>The network as TorchScript source: one function for training and one for evaluation.</summary>
    public string TorchScript { get; private set; } = "";

    /// <summary>The layers with dropout or noise. A training call needs random numbers for each.</summary>
    public IReadOnlyList<RandomLayer> RandomLayers { get; private set; } = [];

    public ExportedRoles Roles { get; }

    /// <summary>True if the file has a metric. It needs no parameters, and is never trained.</summary>
    public bool IsMetric => Roles.Inputs is not null;

    /// <summary>The position of a discriminator's logits among the results of <see cref="Call"/>.</summary>
    public int Logits { get; }

    /// <summary>The node that makes a discriminator's <see cref="Logits"/> probabilities instead. Null if there is none.</summary>
    public Node? SquashingNode => Probabilities.FindSource(_graph, _graph.Outputs[Logits]);

    /// <summary>The node that computes the first output, apart from reshapes and copies. Null if there is none.</summary>
    public Node? LastNode => NodeOrigin.FindLast(_graph, _graph.Outputs[0]);

    /// <summary>The inputs that the task provides, with the shape of one row of each. Empty before <see cref="Fit"/>.</summary>
    public IReadOnlyList<(string Name, long[] Shape)> TaskInputs { get; private set; } = [];

    /// <summary>True if the network is a generator that takes latents alone, or a discriminator that takes images alone.</summary>
    public bool IgnoresCondition => _form.DropsCondition;

    public TensorLayout Parameters { get; }

    /// <summary>
    /// All float32 tensors of the network that aren't trained. The network itself changes some of them in training, such as the running statistics of
    /// batch norm.
    /// </summary>
    public TensorLayout Buffers { get; }

    /// <summary>The shape of each input. Null for sizes that may vary, such as the number of rows.</summary>
    public IReadOnlyList<long?[]> Inputs { get; }

    /// <summary>The shape of each output in the file. Null for sizes that may vary.</summary>
    public IReadOnlyList<long?[]> Outputs { get; }

    /// <summary>
    /// Returns the shape of one row of an output as [C, H, W]. Outputs without height and width, such as vectors, get height and width 1.
    /// </summary>
    public long[] FeatureShape(int output) =>
        Outputs[output] is [_, { } channels, { } height, { } width]
            ? [channels, height, width]
            : [Outputs[output].Skip(1).Aggregate(1L, (product, size) => checked(product * size!.Value)), 1, 1];

    /// <summary>Opens a file, and checks that the network takes the inputs of the task and returns the outputs that the task needs.</summary>
    /// <param name="name">Name of the config field with the path of the file. The network has the same name in checkpoints.</param>
    /// <param name="model">Its <see cref="ModelConfig.AreDrawn"/> determines the initial values of the parameters.</param>
    /// <param name="inputs">The inputs that the task provides, with the shape of one row of each.</param>
    /// <param name="outputs">
    /// The outputs that the task needs, with the shape of one row of each. A null shape allows any fixed shape. Null for any number of these.
    /// </param>
    /// <param name="vary">Returns the graph to run. Null for the one in the file.</param>
    /// <exception cref="TrainingConfigException">The network can't be used. The message names the field, the problem and what to do.</exception>
    public static ExportedNetwork Open(
        string file,
        string name,
        ModelConfig model,
        ComputeDevice device,
        (string Name, long[] Shape)[] inputs,
        (string Name, long[]? Shape)[]? outputs,
        bool isForR1 = false,
        Func<ExportedArchive, GraphVariant>? vary = null
    ) => Explain($"trial.model.{name}", file, () =>
        {
            var archive = ExportedArchive.Read(file);
            var faults = new NetworkFaults();
            var network = new ExportedNetwork(
                archive,
                name,
                device,
                model.AreDrawn,
                null,
                isForR1,
                faults,
                vary?.Invoke(archive)
            );
            return network.IsMetric
                ? throw new ExportedNetworkException("it was written by save_metric; save networks with save_network")
                : network.Fit(inputs, outputs, faults);
        });

    /// <summary>Runs code that opens or tries a file, and adds the field and the file's name to its errors.</summary>
    /// <inheritdoc cref="Open" path="/exception"/>
    public static T Explain<T>(string field, string file, Func<T> open)
    {
        try
        {
            return open();
        }
        catch (Exception e) when (e is ExportedNetworkException or IOException or UnauthorizedAccessException)
        {
            var start = $"{field}: {Path.GetFileName(file)} cannot be used:";
            throw new TrainingConfigException(
                string.Join('\n', e.Message.Split('\n').Select(line => $"{start} {line}.")),
                e
            );
        }
    }

    /// <summary>Prepares the network for the inputs of a task, and checks its outputs. Returns this network.</summary>
    /// <inheritdoc cref="Open" path="/param"/>
    public ExportedNetwork Fit(
        (string Name, long[] Shape)[] inputs,
        (string Name, long[]? Shape)[]? outputs,
        NetworkFaults? faults = null
    )
    {
        TaskInputs = inputs;
        faults ??= new NetworkFaults();
        CheckRole(faults);
        faults.Try(() => _form = InputForm.Find(Inputs, inputs));
        if (IgnoresCondition && _takesClassNumbers)
        {
            faults.Add(
                "it takes only class numbers; if it has no latents, use model.latent_dim: 0 and objective: none"
            );
        }

        faults.Try(() =>
            InputForm.CheckOutputs(
                Outputs,
                outputs ?? [.. Outputs.Select((_, i) => ($"output {i + 1}", (long[]?)null))]
            )
        );
        faults.ThrowIfAny();
        return this;
    }

    /// <summary>
    /// Calls the network. It runs in training mode if <paramref name="statistics"/> has random numbers or a buffer for results, otherwise in
    /// evaluation mode.
    /// </summary>
    public Tensor[] Call(IReadOnlyDictionary<string, Tensor> parameters, CallBuffers statistics, params Tensor[] inputs)
    {
        // Clone each buffer separately: autograd treats a write to one view of a tensor as a write to all of its views.
        var written = statistics.Kept?.Constants.ToDictionary(buffer => buffer.Key, buffer => buffer.Value.clone());
        var isTraining = statistics.Result is not null || statistics.Masks is not null;
        var call = new Arguments(parameters, written, _form.Apply(inputs));
        var masks = isTraining
            ? statistics.Masks ?? []
            : RandomLayer.DrawForEvaluation(RandomLayers, _device, statistics.Latents, inputs[0].shape[0]);
        var function = isTraining ? TorchScriptWriter.Training : TorchScriptWriter.Evaluation;
        var outputs = (Tensor[])
            _functions.Value.invoke(function, [.. _arguments.Select(argument => argument(call)), .. masks]);
        if (statistics.Result is { } changes)
        {
            // Store by how much the call changed each buffer. If the network never writes a buffer, the change is 0, and adding it later leaves the
            // buffer's bits as they are.
            using var _ = no_grad();
            foreach (var (name, buffer) in written!)
            {
                changes.Constants[name].copy_(buffer - statistics.Kept!.Constants[name]);
            }
        }

        return outputs;
    }

    /// <summary>Checks that the form in which the network gets its labels suits their meaning.</summary>
    /// <param name="field">The field that names the file.</param>
    /// <param name="areAttributes">True if the labels are attributes, false if they are classes.</param>
    /// <exception cref="TrainingConfigException">The network would get other inputs than it was written for.</exception>
    public void CheckLabels(string field, bool areAttributes)
    {
        // The label of the only class is always 1. It would take the place of a latent or a channel that the network expects.
        if (!areAttributes && _form.IsJoined && TaskInputs is [var (name, shape), ("labels", [1])])
        {
            var setting = name == "latents" ? "model.latent_dim" : "model.channels";
            throw new TrainingConfigException(
                $"{field}: the network takes one tensor of shape {ShapeText(Inputs[0][1..])}, but {setting} is {shape[0]}, and the images have no classes to add; use {setting}: {shape[0] + 1}."
            );
        }

        // With class numbers, the network would only see the largest attribute.
        if (areAttributes && _takesClassNumbers)
        {
            throw new TrainingConfigException(
                $"{field}: the network takes class numbers, but the images have attributes; make it take floats [rows, attributes], for example with nn.Linear instead of nn.Embedding."
            );
        }
    }

    /// <inheritdoc cref="NodeOrigin.FindLayer"/>
    public string FindLayer(ExternalException error) => NodeOrigin.FindLayer(_graph, error);

    private void CheckRole(NetworkFaults faults)
    {
        var isTrained = !IsMetric && _prefix is "generator" or "discriminator";
        if (isTrained && Parameters.Tensors.Count == 0)
        {
            faults.Add("none of its parameters requires gradients; call module.requires_grad_() before the export");
        }

        if (!isTrained && RandomLayers.Any(layer => layer.IsNoise))
        {
            faults.Add("it draws noise, which only generators and discriminators may; remove the noise");
        }
    }

    /// <summary>Formats the shape of a tensor for messages.</summary>
    /// <param name="shape">The shape of one row. Null for sizes that may vary.</param>
    public static string ShapeText(long?[] shape) =>
        $"[{string.Join(", ", shape.Select(size => size?.ToString(CultureInfo.InvariantCulture) ?? "any").Prepend("rows"))}]";

    private readonly record struct Arguments(
        IReadOnlyDictionary<string, Tensor> Parameters,
        IReadOnlyDictionary<string, Tensor>? Buffers,
        Tensor[] Inputs
    );
}
