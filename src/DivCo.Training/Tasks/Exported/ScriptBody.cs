using System.Globalization;
using System.Text;
using System.Text.RegularExpressions;
using static DivCo.Training.Tasks.Exported.ExportedNetworkException;

namespace DivCo.Training.Tasks.Exported;

/// <summary>The statements of a TorchScript function, with its variables and literals. No name or text from the file gets into it unchecked.</summary>
internal sealed partial class ScriptBody
{
    private const int LargestMemoryFormat = 4;
    private static readonly int[] _memoryFormats = [0, 0, 2, 3, 1];

    private readonly StringBuilder _text = new();
    private int _values;

    /// <summary>The variable of each value of the current graph, by the value's name in the file.</summary>
    public Dictionary<string, string> Names { get; set; } = [];

    /// <summary>Number of the node that is being written. Each statement ends with it, for <see cref="NodeOrigin.FindLayer"/>.</summary>
    public int NodeNumber { get; set; }

    public override string ToString() => _text.ToString();

    /// <summary>Defines the results of an unsupported node as None. Otherwise, the nodes that use these results would be reported as well.</summary>
    public void Skip(Node node)
    {
        foreach (var output in node.Outputs)
        {
            var results = output.AsTensors?.Select(tensor => tensor.Name)
                ?? [output.AsTensor?.Name ?? output.AsSymInt?.AsName ?? ""];
            foreach (var result in results)
            {
                Names[result] = "None";
            }
        }
    }

    /// <summary>Writes an assignment of a node's result to new variables. The result is one value, several values, or a list of tensors.</summary>
    public void Assign(Node node, string expression)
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
                    Names[tensors[i].Name] = Assign($"{list}[{i}]");
                }

                break;
            case [var only]:
                Names[NameOf(only)] = Assign(expression);
                break;
            default:
                var values = node.Outputs.Select(_ => NewValue()).ToArray();
                _text.Append(
                    CultureInfo.InvariantCulture,
                    $"    {string.Join(", ", values)} = {expression}  # {NodeNumber}\n"
                );
                for (var i = 0; i < values.Length; i++)
                {
                    Names[NameOf(node.Outputs[i])] = values[i];
                }

                break;
        }
    }

    public string Assign(string expression, string type = "")
    {
        var value = NewValue();
        _text.Append(CultureInfo.InvariantCulture, $"    {value}{type} = {expression}  # {NodeNumber}\n");
        return value;
    }

    public string NewValue() => $"v{_values++}";

    public string Value(Argument argument) =>
        argument switch
        {
            { AsNone: not null } => "None",
            { AsTensor: { } tensor } => Known(tensor.Name),
            { AsTensors: { } tensors } => List(tensors, tensor => Known(tensor.Name)),
            { AsOptionalTensor: { } tensor } => Value(tensor),
            { AsOptionalTensors: { } tensors } => Assign(List(tensors, Value), ": List[Optional[Tensor]]"),
            { AsInt: { } number } => IntegerText(number),
            { AsInts: [] } => Assign("[]", ": List[int]"),
            { AsInts: { } numbers } => List(numbers, IntegerText),
            { AsSymInt: { } size } => Size(size),
            { AsSymInts: { } sizes } => List(sizes, Size),
            { AsFloat: { } number } => FloatText(number),
            { AsFloats: { } numbers } => List(numbers, FloatText),
            { AsComplex: { } number } => $"complex({FloatText(number.Real)}, {FloatText(number.Imag)})",
            { AsBool: { } truth } => BooleanText(truth),
            { AsBools: { } booleans } => List(booleans, BooleanText),
            { AsString: { } text } when Plain().IsMatch(text) => $"\"{text}\"",
            { AsScalarType: { } type and > 0 } => IntegerText(TensorMeta.ToLibTorch(type)),
            { AsMemoryFormat: { } format and > 0 and <= LargestMemoryFormat } => IntegerText(_memoryFormats[format]),
            { AsLayout: 7 } => "0",
            { AsDevice: not null } => "v0.device", // Use the device of the parameters, not the device on which the network was exported.
            _ => throw new UnknownArgumentException("an argument of an unknown kind"),
        };

    private string Size(SymbolicInt size) =>
        size switch
        {
            { AsInt: { } number } => IntegerText(number),
            { AsName: { } name } => Known(name),
            _ => throw new UnknownArgumentException("a size that isn't a number"),
        };

    private string Known(string name) =>
        Names.TryGetValue(name, out var value)
            ? value
            : throw new UnknownArgumentException($"{Quote(name)}, which hasn't been computed yet");

    public static string NameOf(Argument value) =>
        value.AsTensor?.Name
        ?? value.AsSymInt?.AsName
        ?? throw new UnknownArgumentException("a result that is neither a tensor nor a size");

    public static string List<T>(IEnumerable<T> values, Func<T, string> text) =>
        $"[{string.Join(", ", values.Select(text))}]";

    public static string IntegerText(long number) => number.ToString(CultureInfo.InvariantCulture);

    private static string BooleanText(bool truth) => truth ? "True" : "False";

    public static string FloatText(double number)
    {
        var text = number.ToString("R", CultureInfo.InvariantCulture);
        return number switch
        {
            double.NaN => "float(\"nan\")",
            double.PositiveInfinity => "float(\"inf\")",
            double.NegativeInfinity => "-float(\"inf\")",
            _ => text.AsSpan().ContainsAny(".E") ? text : text + ".0",
        };
    }

    public static string Identifier(string name) =>
        Word().IsMatch(name) ? name : throw new UnknownArgumentException($"an argument {Quote(name)}");

    [GeneratedRegex(@"\A[A-Za-z0-9_ ,.>-]{0,60}\z")]
    private static partial Regex Plain();

    [GeneratedRegex(@"\A[A-Za-z_][A-Za-z0-9_]{0,59}\z")]
    private static partial Regex Word();
}

/// <summary>Thrown if a node has an argument or a result that TorchScript can't express. The message describes it.</summary>
internal sealed class UnknownArgumentException(string message) : Exception(message);
