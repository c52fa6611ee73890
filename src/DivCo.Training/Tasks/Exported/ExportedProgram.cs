using System.Text.Json;
using System.Text.Json.Serialization;
using System.Text.RegularExpressions;
using DivCo.Protocol;

namespace DivCo.Training.Tasks.Exported;

/// <summary>
/// The part of the JSON written by <c>torch.export.save</c> (schema 8) that defines what a network computes. The records have the names of the
/// schema's types. A union type of the schema is a record with exactly one property that isn't null.
/// </summary>
internal sealed record ExportedProgram(ExportedModule GraphModule, SchemaVersion SchemaVersion)
{
    public static readonly JsonSerializerOptions Json = new()
    {
        PropertyNamingPolicy = JsonNamingPolicy.SnakeCaseLower,
        NumberHandling = JsonNumberHandling.AllowNamedFloatingPointLiterals,
        DefaultIgnoreCondition = JsonIgnoreCondition.WhenWritingNull,
        RespectNullableAnnotations = true,
        RespectRequiredConstructorParameters = true,
        TypeInfoResolver = UntrustedJson.WithoutNulls,
    };
}

/// <summary>The meaning of a file's inputs. Our Python package adds it to the archive.</summary>
internal sealed record ExportedRoles
{
    /// <summary>Names of the inputs of a metric. Null for networks.</summary>
    public string[]? Inputs { get; init; }
}

internal sealed record SchemaVersion(int Major, int Minor);

internal sealed record ExportedModule(Graph Graph, Signature Signature);

/// <summary>
/// The kind of each input of the graph (a parameter, a buffer, a constant or an argument of the call), and the kind of each output.
/// </summary>
internal sealed record Signature(IReadOnlyList<InputSpec> InputSpecs, IReadOnlyList<OutputSpec> OutputSpecs);

internal sealed record InputSpec
{
    public ParameterInput? Parameter { get; init; }

    public BufferInput? Buffer { get; init; }

    public ConstantInput? TensorConstant { get; init; }

    public UserValue? UserInput { get; init; }
}

internal sealed record ParameterInput(Named Arg, string ParameterName);

/// <param name="Persistent">True if the buffer is part of the module's <c>state_dict</c>.</param>
internal sealed record BufferInput(Named Arg, string BufferName, bool Persistent);

internal sealed record ConstantInput(Named Arg, string TensorConstantName);

internal sealed record OutputSpec
{
    public UserValue? UserOutput { get; init; }
}

internal sealed record UserValue(Argument Arg);

/// <summary>One call of an operator.</summary>
internal sealed record Node(string Target, IReadOnlyList<NamedArgument> Inputs, IReadOnlyList<Argument> Outputs)
{
    private const string Prefix = "torch.ops.aten.";

    /// <summary>Name of the PyTorch operator, without its overload, such as <c>conv2d</c>. Empty if the node calls something else.</summary>
    [JsonIgnore]
    public string Operator =>
        Target.StartsWith(Prefix, StringComparison.Ordinal) ? Target[Prefix.Length..].Split('.')[0] : "";

    public NodeMetadata? Metadata { get; init; }
}

internal sealed record NamedArgument(string Name, Argument Arg)
{
    private const int Keyword = 2;

    public int? Kind { get; init; }

    public bool IsByName => Kind == Keyword;
}

internal sealed record NodeMetadata
{
    public string? StackTrace { get; init; }

    public string? NnModuleStack { get; init; }
}

internal sealed record Argument
{
    public bool? AsNone { get; init; }

    public Named? AsTensor { get; init; }

    public IReadOnlyList<Named>? AsTensors { get; init; }

    public Argument? AsOptionalTensor { get; init; }

    public IReadOnlyList<Argument>? AsOptionalTensors { get; init; }

    public long? AsInt { get; init; }

    public IReadOnlyList<long>? AsInts { get; init; }

    public SymbolicInt? AsSymInt { get; init; }

    public IReadOnlyList<SymbolicInt>? AsSymInts { get; init; }

    public double? AsFloat { get; init; }

    public IReadOnlyList<double>? AsFloats { get; init; }

    public ComplexNumber? AsComplex { get; init; }

    public bool? AsBool { get; init; }

    public IReadOnlyList<bool>? AsBools { get; init; }

    public string? AsString { get; init; }

    public int? AsScalarType { get; init; }

    public int? AsMemoryFormat { get; init; }

    public int? AsLayout { get; init; }

    public JsonElement? AsDevice { get; init; }

    public InnerGraph? AsGraph { get; init; }
}

internal sealed record Named(string Name);

/// <summary>
/// An integer. If the integer depends on the sizes of the inputs, <see cref="AsName"/> names a value in the graph or, in shapes, <see cref="AsExpr"/>
/// has an expression.
/// </summary>
internal sealed record SymbolicInt
{
    public long? AsInt { get; init; }

    public string? AsName { get; init; }

    public SizeExpression? AsExpr { get; init; }
}

/// <param name="ExprStr">The size as a SymPy expression of the input sizes.</param>
internal sealed partial record SizeExpression(string ExprStr)
{
    /// <summary>Returns the size as a product of a constant and the remaining expression.</summary>
    public (int Factor, string Others) Split() =>
        Product().Match(ExprStr) is { Success: true, Groups: [_, var factor, var others] }
            ? (int.Parse(factor.Value, null), others.Value)
            : (1, ExprStr);

    /// <summary>Returns the quotient of two sizes. Null unless it's a constant, whole number.</summary>
    public int? Divide(SizeExpression divisor)
    {
        var own = Split();
        var other = divisor.Split();
        return own.Others == other.Others && own.Factor % other.Factor == 0 ? own.Factor / other.Factor : null;
    }

    [GeneratedRegex(@"\AMul\(Integer\(([1-9][0-9]{0,3})\), (.*)\)\z")]
    private static partial Regex Product();
}

internal sealed record InnerGraph(string Name, Graph Graph);

/// <param name="Dtype">The element type; see <see cref="ToLibTorch"/>.</param>
internal sealed record TensorMeta(
    int Dtype,
    bool RequiresGrad,
    IReadOnlyList<SymbolicInt> Sizes,
    IReadOnlyList<SymbolicInt> Strides,
    SymbolicInt StorageOffset
)
{
    private const int ExportedBfloat16 = 13;

    /// <summary>Returns libtorch's number of an element type. Files have that number plus 1, except that torch.export skips the quantized types.</summary>
    public static int ToLibTorch(int dtype) =>
        dtype == ExportedBfloat16 ? (int)TorchSharp.torch.ScalarType.BFloat16 : dtype - 1;
}

/// <summary>The tensors of an archive, by name.</summary>
internal sealed record TensorIndex(IReadOnlyDictionary<string, StoredTensor> Config);

/// <param name="PathName">Name of the file with the tensor's data.</param>
/// <param name="UsePickle">True if the tensor is stored as a Python object. Such tensors are never read.</param>
internal sealed record StoredTensor(string PathName, bool UsePickle, TensorMeta TensorMeta);

internal sealed record ComplexNumber(double Real, double Imag);
