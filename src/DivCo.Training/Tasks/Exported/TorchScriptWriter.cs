using System.Text.RegularExpressions;
using static DivCo.Training.Tasks.Exported.ExportedNetworkException;
using static DivCo.Training.Tasks.Exported.NodeOrigin;
using static DivCo.Training.Tasks.Exported.ScriptBody;

namespace DivCo.Training.Tasks.Exported;

/// <summary>
/// Translates an exported graph to TorchScript, which libtorch compiles. The result has one function for training and one for evaluation. Both take
/// the network's parameters, buffers and inputs. All values get new names, and only the operators in <see cref="Operators"/> are allowed, so a file
/// can't inject code.
/// </summary>
internal sealed partial class TorchScriptWriter(Graph whole, bool training, bool isForGpus, bool isForR1)
{
    public const string Training = "train",
        Evaluation = "evaluate";

    private const string DroppingAttention = "dropping_attention",
        R1Suffix = "_for_r1";

    /// <summary>Assertions that the exporter adds to the graph. They compute nothing, so the TorchScript omits them.</summary>
    private static readonly string[] _assertions =
    [
        "_assert_tensor_metadata",
        "_assert_scalar",
        "sym_constrain_range_for_size",
        "sym_constrain_range",
    ];

    private readonly ScriptBody _body = new();
    private readonly NetworkFaults _faults = new();
    private readonly HashSet<Node> _overwritten = Operators.FindOverwritten(whole);
    private Graph _graph = whole;
    private int _draws;
    private bool _isInner;

    /// <summary>
    /// Returns the TorchScript of two functions, one for training and one for evaluation. Both take the graph's inputs, in order, and return a list
    /// of the graph's outputs. Their last arguments are the numbers of the layers that <see cref="RandomLayer.Find"/> returns; in evaluation, only
    /// those of noise.
    /// </summary>
    /// <param name="isForGpus">True to replace operators that aren't deterministic on GPUs.</param>
    /// <param name="isForR1">True to replace operators that have no second derivative.</param>
    /// <exception cref="ExportedNetworkException">
    /// The graph contains an operator that isn't allowed. The message names the operator and the line of the user's code.
    /// </exception>
    public static string Write(Graph graph, bool isForGpus = false, bool isForR1 = false)
    {
        var text =
            new TorchScriptWriter(graph, training: true, isForGpus, isForR1).WriteFunction()
            + new TorchScriptWriter(graph, training: false, isForGpus, isForR1).WriteFunction();
        return Replacements.AddTo(text);
    }

    /// <summary>Returns true if the code returned by <see cref="Write"/> uses the input with this number.</summary>
    public static bool Uses(string text, int input)
    {
        var statements = text.Split('\n').Where(line => !line.StartsWith("def ", StringComparison.Ordinal));
        return statements.Any(line => Regex.IsMatch(line, $@"\bv{input}\b"));
    }

    private string WriteFunction()
    {
        foreach (var input in _graph.Inputs)
        {
            var name = input.AsTensor?.Name
                ?? throw new ExportedNetworkException("one of its inputs isn't a tensor; all inputs must be tensors");
            _body.Names.Add(name, _body.NewValue());
        }

        var inputs = _body.Names.Values.ToList();
        AddNodes();
        _faults.ThrowIfAny();
        inputs.AddRange(Enumerable.Range(0, _draws).Select(draw => $"m{draw}"));
        var outputs = WriteOutputs();
        return $"def {(training ? Training : Evaluation)}({string.Join(", ", inputs)}):\n{_body}    return {outputs}\n";
    }

    private string WriteOutputs()
    {
        try
        {
            return List(_graph.Outputs, _body.Value);
        }
        catch (UnknownArgumentException e)
        {
            throw new ExportedNetworkException($"it returns {e.Message}; save it again", e);
        }
    }

    private void AddNodes()
    {
        foreach (var (number, node) in _graph.Nodes.Index())
        {
            _body.NodeNumber = _isInner ? _body.NodeNumber : number;
            if (!_faults.Try(() => AddChecked(node)))
            {
                _body.Skip(node);
            }
        }
    }

    private void AddChecked(Node node)
    {
        try
        {
            Add(node);
        }
        catch (UnknownArgumentException e)
        {
            throw new ExportedNetworkException(
                $"{Describe(node)} calls {Quote(node.Target)} with {e.Message}, which isn't supported; rewrite this call",
                e
            );
        }
    }

    private void Add(Node node)
    {
        if (node.Target == "torch.ops.higher_order.wrap_with_set_grad_enabled")
        {
            AddInner(node);
            return;
        }

        if (node.Target is "torch.sym_min" or "torch.sym_max")
        {
            _body.Assign(node, $"{node.Target[^3..]}({List(node.Inputs, input => _body.Value(input.Arg))})");
            return;
        }

        if (node.Target.StartsWith("_operator.", StringComparison.Ordinal))
        {
            var sign = node.Target["_operator.".Length..] switch
            {
                "mul" => "*",
                "add" => "+",
                "sub" => "-",
                "floordiv" => "//",
                "mod" => "%",
                _ => throw Unknown(node),
            };
            _body.Assign(node, string.Join($" {sign} ", node.Inputs.Select(input => _body.Value(input.Arg))));
            return;
        }

        var name = node.Operator;
        if (_assertions.Contains(name))
        {
            return;
        }

        if (Operators.FindNoise(name) is { } noise)
        {
            AddNoise(node, noise);
            return;
        }

        if (Operators.IsRandom(name))
        {
            throw new ExportedNetworkException(
                $"{Describe(node)} draws its own random numbers ({Quote(node.Target)}), so the weights would depend on the number of workers; compute them from torch.randn or torch.rand instead"
            );
        }

        var drops = Operators.Drops(node);
        if (!drops && Operators.DroppedShare(name, node.Inputs) > 0)
        {
            throw new ExportedNetworkException(
                $"{Describe(node)} has dropout inside {Quote(node.Target)}, so the weights would depend on the number of workers; turn off this dropout before the export (layer.dropout = 0), or use nn.Dropout layers"
            );
        }

        if (Operators.IsDropout(name))
        {
            AddDropout(node, drops);
            return;
        }

        if (name == "squeeze" && node.Inputs.Count == 1)
        {
            // With a single row, a plain squeeze would also remove the row axis.
            _body.Assign(
                node,
                $"torch.squeeze({_body.Value(node.Inputs[0].Arg)}, {List(SingleAxes(node), IntegerText)})"
            );
            return;
        }

        // Networks fill empty tensors with noise. Zeros can't show what the memory held before.
        name = name == "sym_size" ? "size" : name.Replace("empty", "zeros", StringComparison.Ordinal);
        if (!Operators.IsKnown(name))
        {
            throw Unknown(node);
        }

        var arguments = node.Inputs.Select(
            (input, i) => (input.IsByName ? $"{Identifier(input.Name)}=" : "") + ArgumentText(input.Arg, i)
        );
        var mask = drops && training ? NewDraw() : "None";
        var isOwnAttention = drops || (isForR1 && name == Operators.Attention);
        var function = isOwnAttention ? $"{DroppingAttention}({mask}, " : $"{Function(node, name)}(";
        _body.Assign(node, $"{function}{string.Join(", ", arguments)})");

        string ArgumentText(Argument argument, int position)
        {
            if (position == TrainingFlag(name, node.Inputs) && !training)
            {
                return "False";
            }

            var isFloat = TypeOf(argument) == (int)TorchSharp.torch.ScalarType.Float32;
            return position > 0 && isFloat && NeedsOneType(name)
                ? $"{_body.Value(argument)}.to({_body.Value(node.Inputs[0].Arg)}.dtype)"
                : _body.Value(argument);
        }
    }

    /// <summary>Returns true if the floats of a call must get the type of its first argument, because bf16 can make them differ.</summary>
    private bool NeedsOneType(string name) => isForGpus && GpuOperators.NeedsOneType(name);

    /// <summary>Returns the axes of a node's input that always have size 1, whatever the number of rows.</summary>
    private IEnumerable<long> SingleAxes(Node node) =>
        from axis in _graph.SizesOf(node.Inputs[0].Arg).Index()
        where axis.Item.AsInt == 1
        select (long)axis.Index;

    /// <summary>Returns libtorch's number for the type that a tensor had in the export. Null if the value isn't a tensor.</summary>
    private int? TypeOf(Argument value) =>
        _graph.TensorValues.GetValueOrDefault(value.AsTensor?.Name ?? "") is { } meta
            ? TensorMeta.ToLibTorch(meta.Dtype)
            : null;

    /// <summary>Writes an operator that draws noise. As in PyTorch, the noise passes no gradient to the operator's arguments.</summary>
    private void AddNoise(Node node, NoiseFormula noise)
    {
        var choices =
            (double?)(FindInteger("high") ?? FindInteger("to")) - (FindInteger("low") ?? FindInteger("from") ?? 0);
        if (noise.IsInteger && choices > NoiseFormula.MaxChoices)
        {
            throw new ExportedNetworkException(
                $"{Describe(node)} draws one of {choices} integers, but at most {NoiseFormula.MaxChoices} are possible; combine several smaller draws"
            );
        }

        var draw = NewDraw();
        var self = Find("self");
        var formula = Placeholder()
            .Replace(noise.Text, match =>
            {
                var name = match.Groups[1].Value;
                var otherwise = match.Groups[2].Value;
                var value = name == "x" ? draw : Find(name) ?? Find(otherwise) ?? otherwise;
                return value.Length > 0 ? value : throw new UnknownArgumentException($"no argument {Quote(name)}");
            });

        // With bf16, a tensor may have another type than in the export. The network may write to its noise, so it gets a copy.
        var type = Find("dtype") is null && self is not null ? $"{self}.dtype" : $"{TypeOf(node.Outputs[0])}";
        var written = node.Operator.EndsWith('_') ? self : Find("out");
        var target = written is null ? "torch.clone(" : $"torch.copy_({written}, ";
        var drawn = $"torch.detach({formula}).to({type})";

        // Types of 16 bits round some numbers up to 1. PyTorch makes those 0 too.
        _body.Assign(node, noise.IsBelowOne ? $"{target}torch.frac({drawn}))" : $"{target}{drawn})");

        long? FindInteger(string name) => node.Inputs.FirstOrDefault(input => input.Name == name)?.Arg.AsInt;

        string? Find(string name) =>
            node.Inputs.FirstOrDefault(input => input.Name == name) is { Arg.AsNone: null } input
                ? _body.Value(input.Arg)
                : null;
    }

    /// <summary>Writes a dropout layer. In training, it multiplies its input by the mask. In evaluation, it does nothing.</summary>
    private void AddDropout(Node node, bool drops)
    {
        var value = _body.Value(node.Inputs[0].Arg);
        if (!drops || !training)
        {
            _body.Assign(node, value);
            return;
        }

        var mask = $"{NewDraw()}.to({value}.dtype)";
        var inPlace = node.Operator.EndsWith('_') ? "_" : "";
        if (!node.Operator.Contains("alpha", StringComparison.Ordinal))
        {
            _body.Assign(node, $"torch.mul{inPlace}({value}, {mask})");
            return;
        }

        // Alpha dropout: dropped elements get SELU's lowest value, then all elements are scaled and shifted to keep mean and variance.
        const double Lowest = -1.7580993408473766;
        var share = Operators.DroppedShare(node.Operator, node.Inputs);
        var scale = share < 1 ? 1 / Math.Sqrt((1 - share) * (1 + (share * Lowest * Lowest))) : 0;
        var kept = _body.Assign($"{mask} * {FloatText(scale)}");
        var dropped = _body.Assign(
            $"({FloatText(scale)} - {kept}) * {FloatText(Lowest)} - {FloatText(scale * share * Lowest)}"
        );
        _body.Assign(node, $"torch.add{inPlace}(torch.mul{inPlace}({value}, {kept}), {dropped})");
    }

    /// <summary>Returns the name of the argument with the random numbers of the next layer that needs some.</summary>
    private string NewDraw() => $"m{_draws++}";

    /// <summary>
    /// Returns the name of the TorchScript function for an operator. That can be one of the <see cref="Replacements"/>.
    /// </summary>
    private string Function(Node node, string name)
    {
        if (isForGpus && GpuOperators.Refuses(name))
        {
            throw new ExportedNetworkException(
                $"{Describe(node)} calls {Quote(node.Target)}, for which DivCo has no deterministic version on GPUs; train it on CPUs, or use other operators"
            );
        }

        // The export drops each contiguous() that does nothing on its device, but other kernels return other strides. reshape copies only where view
        // would fail. A write to such a copy would be lost.
        if (
            node.Target is "torch.ops.aten.view.default" or "torch.ops.aten.view_as.default"
            && !_isInner
            && !_overwritten.Contains(node)
        )
        {
            return name == "view" ? "torch.reshape" : "torch.reshape_as";
        }

        if (isForR1 && Replacements.Has(name + R1Suffix))
        {
            return name + R1Suffix;
        }

        if (!isForGpus || !GpuOperators.Replaces(name))
        {
            return $"torch.{name}";
        }

        var overload = node.Target.EndsWith(".vec", StringComparison.Ordinal) ? "_vec" : "";
        return name + overload + GpuOperators.Suffix;
    }

    /// <summary>
    /// Writes the nodes of a nested graph, such as a <c>with torch.no_grad()</c> block. If the block turns gradients off, its inputs are detached.
    /// </summary>
    private void AddInner(Node node)
    {
        if (
            node.Inputs is not [{ Arg.AsBool: { } gradients }, { Arg.AsGraph.Graph: { } graph }, ..]
            || graph.Inputs.Count != node.Inputs.Count - 2
            || graph.Outputs.Count != node.Outputs.Count
        )
        {
            throw Unknown(node);
        }

        var inner = new Dictionary<string, string>();
        var originals = new Dictionary<string, string>();
        for (var i = 0; i < graph.Inputs.Count; i++)
        {
            var outside = _body.Value(node.Inputs[i + 2].Arg);
            var isTensor = graph.Inputs[i].AsTensor is not null;
            inner.Add(
                NameOf(graph.Inputs[i]),
                _body.Assign(isTensor && !gradients ? $"torch.detach({outside})" : outside)
            );
            originals.Add(NameOf(graph.Inputs[i]), outside);
        }

        var outer = (_isInner, _graph, _body.Names);
        _isInner = true;
        _graph = graph;
        _body.Names = inner;
        try
        {
            AddNodes();
            KeepGradients(originals);
            foreach (var (result, value) in node.Outputs.Zip(graph.Outputs))
            {
                outer.Names[NameOf(result)] = _body.Value(value);
            }
        }
        finally
        {
            (_isInner, _graph, _body.Names) = outer;
        }
    }

    /// <summary>An in-place operator returns its input, which keeps its gradient after the block. Straight-through estimators rely on that.</summary>
    /// <param name="originals">The variables outside the block, by the names of the block's inputs.</param>
    private void KeepGradients(Dictionary<string, string> originals)
    {
        foreach (var write in _graph.Nodes.Where(one => one.Operator.EndsWith('_')))
        {
            if (
                write is { Inputs: [{ Arg.AsTensor: { } target }, ..], Outputs: [{ AsTensor: { } result }] }
                && originals.TryGetValue(target.Name, out var original)
            )
            {
                _body.Names[result.Name] = originals[result.Name] = original;
            }
        }
    }

    /// <summary>
    /// Returns the position of the argument that tells a norm to use the statistics of the current batch instead of its running statistics. -1 if the
    /// operator has no running statistics.
    /// </summary>
    private static int TrainingFlag(string name, IReadOnlyList<NamedArgument> inputs) =>
        name is "batch_norm" or "instance_norm" && inputs.Count > 5 && inputs[3].Arg.AsTensor is not null ? 5 : -1;

    private static ExportedNetworkException Unknown(Node node) =>
        new(
            $"{Describe(node)} calls {Quote(node.Target)}, which isn't a supported operator; use others, such as those of torch.nn layers"
        );

    [GeneratedRegex(@"\{(\w+)=?([\w.]*)\}")]
    private static partial Regex Placeholder();
}
