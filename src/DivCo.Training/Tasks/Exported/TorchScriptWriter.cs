using System.Globalization;
using System.Runtime.InteropServices;
using System.Text;
using System.Text.RegularExpressions;
using DivCo.Training.Torch;
using static DivCo.Training.Tasks.Exported.ExportedNetworkException;

namespace DivCo.Training.Tasks.Exported;

/// <summary>
/// Translates an exported graph to TorchScript, which libtorch compiles. The result has one function for training and one for evaluation. Both take
/// the network's parameters, buffers and inputs. All values get new names, and only the operators in <see cref="Operators"/> are allowed, so a file
/// can't inject code.
/// </summary>
internal sealed partial class TorchScriptWriter
{
    public const string Training = "train",
        Evaluation = "evaluate";

    private const string DroppingAttention = "dropping_attention",
        R1Suffix = "_for_r1";

    private const int LargestMemoryFormat = 4;
    private static readonly int[] _memoryFormats = [0, 0, 2, 3, 1];

    /// <summary>Assertions that the exporter adds to the graph. They compute nothing, so the TorchScript omits them.</summary>
    private static readonly string[] _assertions =
    [
        "_assert_tensor_metadata",
        "_assert_scalar",
        "sym_constrain_range_for_size",
        "sym_constrain_range",
    ];

    private static readonly string[] _reshaping =
    [
        "alias",
        "clone",
        "contiguous",
        "flatten",
        "reshape",
        "squeeze",
        "to",
        "unsqueeze",
        "view",
    ];

    private readonly StringBuilder _text = new();
    private readonly bool _training;
    private readonly bool _isForGpus;
    private readonly bool _isForR1;
    private readonly HashSet<Node> _overwritten;
    private readonly NetworkFaults _faults = new();
    private Graph _graph;
    private int _values;
    private int _draws;
    private int _node;
    private bool _isInner;

    private TorchScriptWriter(Graph graph, bool training, bool isForGpus, bool isForR1)
    {
        (_training, _isForGpus, _isForR1) = (training, isForGpus, isForR1);
        _overwritten = Operators.FindOverwritten(graph);
        _graph = graph;
        var names = new Dictionary<string, string>();
        foreach (var input in graph.Inputs)
        {
            names.Add(
                input.AsTensor?.Name
                    ?? throw new ExportedNetworkException(
                        "one of its inputs isn't a tensor; all inputs must be tensors"
                    ),
                NewValue()
            );
        }

        var inputs = names.Values.ToList();
        Add(graph, names);
        _faults.ThrowIfAny();
        inputs.AddRange(Enumerable.Range(0, _draws).Select(draw => $"m{draw}"));
        _text.Insert(0, $"def {(training ? Training : Evaluation)}({string.Join(", ", inputs)}):\n");
        _text.Append(
            CultureInfo.InvariantCulture,
            $"    return [{string.Join(", ", graph.Outputs.Select(output => Value(output, names)))}]\n"
        );
    }

    /// <summary>The TorchScript of the functions that replace operators.</summary>
    public static string Replacements { get; } =
        new StreamReader(typeof(TorchScriptWriter).Assembly.GetManifestResourceStream("replacements.py")!).ReadToEnd();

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
            new TorchScriptWriter(graph, training: true, isForGpus, isForR1)._text.ToString()
            + new TorchScriptWriter(graph, training: false, isForGpus, isForR1)._text;
        return Regex.IsMatch(text, $"{DroppingAttention}|{R1Suffix}|{GpuOperators.Suffix}")
            ? Replacements + text
            : text;
    }

    /// <summary>Returns true if the code returned by <see cref="Write"/> uses the input with this number.</summary>
    public static bool Uses(string text, int input)
    {
        var statements = text.Split('\n').Where(line => !line.StartsWith("def ", StringComparison.Ordinal));
        return statements.Any(line => Regex.IsMatch(line, $@"\bv{input}\b"));
    }

    /// <summary>Returns the layer that caused an error in a call of the graph or in its backward pass, worded like <see cref="Describe"/>.</summary>
    public static string FindLayer(Graph graph, ExternalException error)
    {
        // An error in a call shows the statement, which ends with its node's number. An error in a backward pass can only name an operator.
        var reason = TorchError.Describe(error);
        var node = FailedStatement().Match(error.Message) is { Success: true } statement
            ? graph.Nodes[int.Parse(statement.Groups[1].ValueSpan, CultureInfo.InvariantCulture)]
            : graph
                .Nodes.Where(one =>
                    one.Operator != ""
                    && reason.Contains($"{one.Operator.TrimEnd('_')}_backward", StringComparison.Ordinal)
                )
                .MaxBy(one => one.Operator.Length);
        return node is null ? "it" : Describe(node);
    }

    private void Add(Graph graph, Dictionary<string, string> names)
    {
        foreach (var (number, node) in graph.Nodes.Index())
        {
            _node = _isInner ? _node : number;
            if (!_faults.Try(() => AddChecked(node, names)))
            {
                Skip(node, names);
            }
        }
    }

    /// <summary>Defines the results of an unsupported node as None. Otherwise, the nodes that use these results would be reported as well.</summary>
    private static void Skip(Node node, Dictionary<string, string> names)
    {
        foreach (var output in node.Outputs)
        {
            var results = output.AsTensors?.Select(tensor => tensor.Name)
                ?? [output.AsTensor?.Name ?? output.AsSymInt?.AsName ?? ""];
            foreach (var result in results)
            {
                names[result] = "None";
            }
        }
    }

    private void AddChecked(Node node, Dictionary<string, string> names)
    {
        try
        {
            Add(node, names);
        }
        catch (UnknownArgumentException e)
        {
            throw new ExportedNetworkException(
                $"{Describe(node)} calls {Quote(node.Target)} with {e.Message}, which isn't supported; rewrite this call",
                e
            );
        }
    }

    private void Add(Node node, Dictionary<string, string> names)
    {
        if (node.Target == "torch.ops.higher_order.wrap_with_set_grad_enabled")
        {
            AddInner(node, names);
            return;
        }

        if (node.Target is "torch.sym_min" or "torch.sym_max")
        {
            Assign(node, names, $"{node.Target[^3..]}({List(node.Inputs, input => Value(input.Arg, names))})");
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
            Assign(node, names, string.Join($" {sign} ", node.Inputs.Select(input => Value(input.Arg, names))));
            return;
        }

        var name = node.Operator;
        if (_assertions.Contains(name))
        {
            return;
        }

        if (Operators.FindNoise(name) is { } noise)
        {
            AddNoise(node, names, noise);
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
            AddDropout(node, names, drops);
            return;
        }

        if (name == "squeeze" && node.Inputs.Count == 1)
        {
            // With a single row, a plain squeeze would also remove the row axis.
            Assign(
                node,
                names,
                $"torch.squeeze({Value(node.Inputs[0].Arg, names)}, {List(SingleAxes(node), IntegerText)})"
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
        var mask = drops && _training ? NewDraw() : "None";
        var isOwnAttention = drops || (_isForR1 && name == Operators.Attention);
        var function = isOwnAttention ? $"{DroppingAttention}({mask}, " : $"{Function(node, name)}(";
        Assign(node, names, $"{function}{string.Join(", ", arguments)})");

        string ArgumentText(Argument argument, int position)
        {
            if (position == TrainingFlag(name, node.Inputs) && !_training)
            {
                return "False";
            }

            var isFloat = TypeOf(argument) == (int)TorchSharp.torch.ScalarType.Float32;
            return position > 0 && isFloat && _isForGpus && GpuOperators.NeedsOneType(name)
                ? $"{Value(argument, names)}.to({Value(node.Inputs[0].Arg, names)}.dtype)"
                : Value(argument, names);
        }
    }

    /// <summary>Returns the axes of a node's input that always have size 1, whatever the number of rows.</summary>
    private IEnumerable<long> SingleAxes(Node node) =>
        from axis in _graph.SizesOf(node.Inputs[0].Arg).Index()
        where axis.Item.AsInt == 1
        select (long)axis.Index;

    /// <summary>Returns libtorch's number for the type that a tensor had in the export. Null if the value isn't a tensor.</summary>
    private int? TypeOf(Argument value) => _graph.TensorValues.GetValueOrDefault(value.AsTensor?.Name ?? "")?.Dtype - 1;

    /// <summary>Writes an operator that draws noise. As in PyTorch, the noise passes no gradient to the operator's arguments.</summary>
    private void AddNoise(Node node, Dictionary<string, string> names, NoiseFormula noise)
    {
        var (draw, self) = (NewDraw(), Find("self"));
        var formula = Placeholder()
            .Replace(noise.Text, match =>
            {
                var (name, otherwise) = (match.Groups[1].Value, match.Groups[2].Value);
                return name == "x" ? draw : Find(name) ?? Find(otherwise) ?? otherwise;
            });

        // With bf16, a tensor may have another type than in the export. The network may write to its noise, so it gets a copy.
        var type = Find("dtype") is null && self is not null ? $"{self}.dtype" : $"{TypeOf(node.Outputs[0])}";
        var target = node.Operator.EndsWith('_') ? $"torch.copy_({self}, " : "torch.clone(";
        Assign(node, names, $"{target}torch.detach({formula}).to({type}))");

        string? Find(string name) =>
            node.Inputs.FirstOrDefault(input => input.Name == name) is { Arg.AsNone: null } input
                ? Value(input.Arg, names)
                : null;
    }

    /// <summary>Writes a dropout layer. In training, it multiplies its input by the mask. In evaluation, it does nothing.</summary>
    private void AddDropout(Node node, Dictionary<string, string> names, bool drops)
    {
        var value = Value(node.Inputs[0].Arg, names);
        if (!drops || !_training)
        {
            Assign(node, names, value);
            return;
        }

        var mask = $"{NewDraw()}.to({value}.dtype)";
        var inPlace = node.Operator.EndsWith('_') ? "_" : "";
        if (!node.Operator.Contains("alpha", StringComparison.Ordinal))
        {
            Assign(node, names, $"torch.mul{inPlace}({value}, {mask})");
            return;
        }

        // Alpha dropout: dropped elements get SELU's lowest value, then all elements are scaled and shifted to keep mean and variance.
        const double Lowest = -1.7580993408473766;
        var share = Operators.DroppedShare(node.Operator, node.Inputs);
        var scale = share < 1 ? 1 / Math.Sqrt((1 - share) * (1 + (share * Lowest * Lowest))) : 0;
        var kept = Assign($"{mask} * {FloatText(scale)}");
        var dropped = Assign(
            $"({FloatText(scale)} - {kept}) * {FloatText(Lowest)} - {FloatText(scale * share * Lowest)}"
        );
        Assign(node, names, $"torch.add{inPlace}(torch.mul{inPlace}({value}, {kept}), {dropped})");
    }

    /// <summary>Returns the name of the argument with the random numbers of the next layer that needs some.</summary>
    private string NewDraw() => $"m{_draws++}";

    /// <summary>
    /// Returns the name of the TorchScript function for an operator. That can be one of the <see cref="Replacements"/>.
    /// </summary>
    private string Function(Node node, string name)
    {
        if (_isForGpus && GpuOperators.Refuses(name))
        {
            throw new ExportedNetworkException(
                $"{Describe(node)} calls {Quote(node.Target)}, whose gradient isn't deterministic on GPUs; train it on CPUs, or use other operators"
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

        if (_isForR1 && name == "hardsigmoid")
        {
            return name + R1Suffix;
        }

        if (!_isForGpus || !GpuOperators.Replaces(name))
        {
            return $"torch.{name}";
        }

        var overload = node.Target.EndsWith(".vec", StringComparison.Ordinal) ? "_vec" : "";
        return name + overload + GpuOperators.Suffix;
    }

    /// <summary>
    /// Writes the nodes of a nested graph, such as a <c>with torch.no_grad()</c> block. If the block turns gradients off, its inputs are detached.
    /// </summary>
    private void AddInner(Node node, Dictionary<string, string> names)
    {
        if (
            node.Inputs is not [{ Arg.AsBool: { } gradients }, { Arg.AsGraph.Graph: { } graph }, ..]
            || graph.Inputs.Count != node.Inputs.Count - 2
            || graph.Outputs.Count != node.Outputs.Count
        )
        {
            throw Unknown(node);
        }

        var (inner, originals) = (new Dictionary<string, string>(), new Dictionary<string, string>());
        for (var i = 0; i < graph.Inputs.Count; i++)
        {
            var (outside, isTensor) = (Value(node.Inputs[i + 2].Arg, names), graph.Inputs[i].AsTensor is not null);
            inner.Add(NameOf(graph.Inputs[i]), Assign(isTensor && !gradients ? $"torch.detach({outside})" : outside));
            originals.Add(NameOf(graph.Inputs[i]), outside);
        }

        var (isWithin, outer) = (_isInner, _graph);
        (_isInner, _graph) = (true, graph);
        Add(graph, inner);
        (_isInner, _graph) = (isWithin, outer);

        // An in-place operator returns its input, which keeps its gradient after the block. Straight-through estimators rely on that.
        foreach (var write in graph.Nodes.Where(one => one.Operator.EndsWith('_')))
        {
            if (
                write is { Inputs: [{ Arg.AsTensor: { } target }, ..], Outputs: [{ AsTensor: { } result }] }
                && originals.TryGetValue(target.Name, out var original)
            )
            {
                inner[result.Name] = originals[result.Name] = original;
            }
        }

        for (var i = 0; i < graph.Outputs.Count; i++)
        {
            names[NameOf(node.Outputs[i])] = Value(graph.Outputs[i], inner);
        }
    }

    /// <summary>Writes an assignment of a node's result to new variables. The result is one value, several values, or a list of tensors.</summary>
    private void Assign(Node node, Dictionary<string, string> names, string expression)
    {
        switch (node.Outputs)
        {
            case []:
                Assign(expression);
                break;
            case [{ AsTensors: { } tensors }]:
                var list = Assign(expression);
                for (var i = 0; i < tensors.Count; i++)
                {
                    names[tensors[i].Name] = Assign($"{list}[{i}]");
                }

                break;
            case [var only]:
                names[NameOf(only)] = Assign(expression);
                break;
            default:
                var values = node.Outputs.Select(_ => NewValue()).ToArray();
                _text.Append(
                    CultureInfo.InvariantCulture,
                    $"    {string.Join(", ", values)} = {expression}  # {_node}\n"
                );
                for (var i = 0; i < values.Length; i++)
                {
                    names[NameOf(node.Outputs[i])] = values[i];
                }

                break;
        }
    }

    private string Assign(string expression, string type = "")
    {
        var value = NewValue();
        _text.Append(CultureInfo.InvariantCulture, $"    {value}{type} = {expression}  # {_node}\n");
        return value;
    }

    private string NewValue() => $"v{_values++}";

    private string Value(Argument argument, Dictionary<string, string> names) =>
        argument switch
        {
            { AsNone: not null } => "None",
            { AsTensor: { } tensor } => Known(tensor.Name, names),
            { AsTensors: { } tensors } => List(tensors, tensor => Known(tensor.Name, names)),
            { AsOptionalTensor: { } tensor } => Value(tensor, names),
            { AsOptionalTensors: { } tensors } => Assign(
                List(tensors, tensor => Value(tensor, names)),
                ": List[Optional[Tensor]]"
            ),
            { AsInt: { } number } => IntegerText(number),
            { AsInts: { } numbers } => List(numbers, IntegerText),
            { AsSymInt: { } size } => Size(size, names),
            { AsSymInts: { } sizes } => List(sizes, size => Size(size, names)),
            { AsFloat: { } number } => FloatText(number),
            { AsFloats: { } numbers } => List(numbers, FloatText),
            { AsBool: { } truth } => BooleanText(truth),
            { AsBools: { } booleans } => List(booleans, BooleanText),
            { AsString: { } text } when Plain().IsMatch(text) => $"\"{text}\"",
            { AsScalarType: { } type and > 0 } => IntegerText(type - 1),
            { AsMemoryFormat: { } format and > 0 and <= LargestMemoryFormat } => IntegerText(_memoryFormats[format]),
            { AsLayout: 7 } => "0",
            { AsDevice: not null } => "v0.device", // Use the device of the parameters, not the device on which the network was exported.
            _ => throw new UnknownArgumentException("an argument of an unknown kind"),
        };

    private static string Size(SymbolicInt size, Dictionary<string, string> names) =>
        size switch
        {
            { AsInt: { } number } => IntegerText(number),
            { AsName: { } name } => Known(name, names),
            _ => throw new UnknownArgumentException("a size that isn't a number"),
        };

    private static string Known(string name, Dictionary<string, string> names) =>
        names.TryGetValue(name, out var value)
            ? value
            : throw new UnknownArgumentException($"{Quote(name)}, which hasn't been computed yet");

    private static string NameOf(Argument value) =>
        value.AsTensor?.Name
        ?? value.AsSymInt?.AsName
        ?? throw new UnknownArgumentException("a result that is neither a tensor nor a size");

    private static string List<T>(IEnumerable<T> values, Func<T, string> text) =>
        $"[{string.Join(", ", values.Select(text))}]";

    private static string IntegerText(long number) => number.ToString(CultureInfo.InvariantCulture);

    private static string BooleanText(bool truth) => truth ? "True" : "False";

    private static string FloatText(double number)
    {
        var text = number.ToString("R", CultureInfo.InvariantCulture);
        return double.IsFinite(number)
            ? text.AsSpan().ContainsAny(".E")
                ? text
                : text + ".0"
            : double.IsNaN(number)
                ? "float(\"nan\")"
                : number > 0
                    ? "float(\"inf\")"
                    : "-float(\"inf\")";
    }

    private static string Identifier(string name) =>
        Word().IsMatch(name) ? name : throw new UnknownArgumentException($"an argument {Quote(name)}");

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

    /// <summary>Returns the node that computes an output, apart from reshapes and copies. Null if there is none.</summary>
    public static Node? FindLast(Graph graph, Argument output)
    {
        var name = output.AsTensor?.Name;
        foreach (
            var node in graph.Nodes.Reverse().Where(node => node.Outputs.Any(value => value.AsTensor?.Name == name))
        )
        {
            if (!_reshaping.Contains(node.Operator))
            {
                return node;
            }

            name = node.Inputs[0].Arg.AsTensor?.Name;
        }

        return null;
    }

    /// <summary>
    /// Returns the layer and the line of the user's code that a node comes from, as the beginning of an error message: <c>its layer net.12 (Tanh), at
    /// networks.py line 66 (...),</c>.
    /// </summary>
    public static string Describe(Node node)
    {
        var module = node.Metadata?.NnModuleStack?.Split(';')[^1].Split(',') is [_, { Length: > 0 } path, var type]
            ? $"its layer {Quote(path)} ({Quote(type.Split('.')[^1])})"
            : "it";
        var line = Frame()
            .Matches(node.Metadata?.StackTrace ?? "")
            .LastOrDefault(frame => !frame.Groups["file"].Value.Contains("/torch/", StringComparison.Ordinal));
        return line is null
            ? module
            : $"{module}, at {Quote(Path.GetFileName(line.Groups["file"].Value))} line {line.Groups["line"].Value} (\"{Quote(line.Groups["code"].Value.Trim())}\"),";
    }

    [GeneratedRegex(@"\A[A-Za-z0-9_ ,.>-]{0,60}\z")]
    private static partial Regex Plain();

    [GeneratedRegex(@"\A[A-Za-z_][A-Za-z0-9_]{0,59}\z")]
    private static partial Regex Word();

    [GeneratedRegex("""File "(?<file>[^"\n]*)", line (?<line>[0-9]{1,9}), in [^\n]*\n(?<code>[^\n]*)""")]
    private static partial Regex Frame();

    [GeneratedRegex(@"\{(\w+)=?([\w.]*)\}")]
    private static partial Regex Placeholder();

    [GeneratedRegex(@"# ([0-9]+)\n[ ~]*<--- HERE")]
    private static partial Regex FailedStatement();

    private sealed class UnknownArgumentException(string message) : Exception(message);
}
