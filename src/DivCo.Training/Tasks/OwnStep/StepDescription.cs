using System.Text.Json;
using System.Text.Json.Serialization;
using DivCo.Training.Data;
using DivCo.Training.Tasks.Exported;
using static TorchSharp.torch;

namespace DivCo.Training.Tasks.OwnStep;

/// <summary>The content of <c>step.json</c>, which <c>divco.save_step</c> writes: everything about a step but the values of its tensors.</summary>
/// <param name="Rows">Number of rows that each update takes.</param>
/// <param name="Batch">The tensors of the data that the step reads.</param>
/// <param name="Settings">The step's defaults by the paths of their fields, such as <c>weights.adv</c>. Each of its numbers has one.</param>
internal sealed record StepDescription(
    int Version,
    int Rows,
    IReadOnlyList<TensorField> Batch,
    IReadOnlyList<StepTensor> Tensors,
    IReadOnlyList<StepUpdate> Updates,
    IReadOnlyDictionary<string, JsonElement> Settings
)
{
    /// <summary>Makes a sample from one row. Null if the step has no such method.</summary>
    public StepMethod? Sample { get; init; }

    /// <summary>Computes metrics from one row and its sample. Null if the step has no such method.</summary>
    public StepMethod? Measure { get; init; }

    [JsonIgnore]
    public IEnumerable<StepMethod> Methods =>
        Updates.SelectMany(update => update.Methods).Append(Sample).Append(Measure).OfType<StepMethod>();

    /// <summary>Names of the networks that are trained.</summary>
    [JsonIgnore]
    public IEnumerable<string> Networks => Updates.SelectMany(update => update.Trains).Distinct();

    [JsonIgnore]
    public IEnumerable<string> Numbers => Methods.SelectMany(method => method.ListInputs(InputKind.Number)).Distinct();

    /// <summary>Names of the terms that have a weight.</summary>
    [JsonIgnore]
    public IEnumerable<string> Terms =>
        from update in Updates
        from term in update.Method.Results.Except(update.Reports)
        select NameTerm(update, term);

    /// <summary>Names of all updates and terms, without the prefix that they have as metrics.</summary>
    [JsonIgnore]
    public IEnumerable<string> Losses =>
        Updates.SelectMany(update =>
            update.Method.Results.Select(term => NameTerm(update, term)).Prepend(update.Method.Name).Distinct()
        );

    /// <summary>The tensors that <see cref="Sample"/> returns.</summary>
    [JsonIgnore]
    public IEnumerable<TensorField> Samples =>
        from result in Sample?.Results.Zip(Sample.Graph.Outputs) ?? []
        let shape = Sample!.Graph.ShapeOf(result.Second).Skip(1).Select(size => size!.Value)
        let type = (ScalarType)(Sample!.Graph.TensorValues[result.Second.AsTensor!.Name].Dtype - 1)
        select new TensorField(result.First, [.. shape], type == ScalarType.Int64);

    /// <summary>The images [C, H, W] of the data for which there is a sample with the same name and shape.</summary>
    [JsonIgnore]
    public IEnumerable<TensorField> GeneratedImages =>
        from sample in Samples
        join real in Batch on sample.Name equals real.Name
        where real is { IsInteger: false, Shape.Length: 3 } && real.Shape.SequenceEqual(sample.Shape)
        select real;

    /// <summary>Returns the name of a term in settings and metrics. If the term's own name isn't unique, that of its update comes before it.</summary>
    public string NameTerm(StepUpdate update, string term)
    {
        var own = update.Method.Name;
        var isWhole = term == own && update.Method.Results.Count == update.Reports.Count + 1;
        var isTaken =
            term == own
            || Updates.Any(other =>
                other != update && (other.Method.Name == term || other.Method.Results.Contains(term))
            );
        return isTaken && !isWhole ? $"{own}_{term}" : term;
    }
}

/// <param name="Method">Returns a number for each term.</param>
/// <param name="Trains">Names of the networks that the update trains. All other weights are constants in it.</param>
/// <param name="Every">See <see cref="GanUpdate.Every"/>.</param>
/// <param name="Reports">The terms without a gradient. They aren't part of the loss.</param>
/// <param name="After">The methods that run once on every rank when the update is applied.</param>
internal sealed record StepUpdate(
    StepMethod Method,
    IReadOnlyList<string> Trains,
    int Every,
    IReadOnlyList<string> Reports,
    IReadOnlyList<StepMethod> After
)
{
    [JsonIgnore]
    public IEnumerable<StepMethod> Methods => After.Prepend(Method);
}

/// <summary>The operators that one call of a step's method runs.</summary>
/// <param name="Inputs">The source of each input of the graph. The first one is the step's number.</param>
/// <param name="Results">Names of the graph's first outputs.</param>
/// <param name="Writes">Names of the tensors that the method changes. Their new values are the graph's last outputs.</param>
internal sealed record StepMethod(
    string Name,
    Graph Graph,
    IReadOnlyList<StepInput> Inputs,
    IReadOnlyList<string> Results,
    IReadOnlyList<string> Writes
)
{
    public IEnumerable<string> ListInputs(InputKind kind) =>
        Inputs.Where(input => input.Kind == kind).Select(input => input.Name);
}

internal sealed record StepInput(InputKind Kind, string Name);

internal enum InputKind
{
    Step,
    Batch,
    Sample,
    Number,
    Tensor,
}
