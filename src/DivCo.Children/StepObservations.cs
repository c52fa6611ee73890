using System.Text.Json;
using System.Text.Json.Serialization;
using DivCo.Formats;

namespace DivCo.Children;

/// <summary>The facts that a call has observed of a sweep's step and its data. They don't depend on the places of the project and the data.</summary>
/// <param name="HardwareClass">The class of the device that has rehearsed the step. Empty if none has.</param>
/// <param name="SampledRows">Number of the rows that were read.</param>
/// <param name="Rows">Number of all rows of the step's own Dataset. 0 if it has none, or if it wasn't opened.</param>
/// <param name="HasDeclaredData">True if the user has declared the files or the version of the data.</param>
public sealed record StepObservations(
    IReadOnlyList<Observation> Items,
    string HardwareClass = "",
    int SampledRows = 0,
    long Rows = 0,
    bool HasDeclaredData = false
)
{
    public const int MaxBytes = 1 << 20;

    /// <inheritdoc cref="PythonStepDefinition.Libraries"/>
    public IReadOnlyDictionary<string, string> Libraries { get; init; } = new Dictionary<string, string>();

    /// <summary>All data of the training and of the validation. Null if they weren't opened, or if the first release has observed them.</summary>
    public IReadOnlyList<DataPart>? Parts { get; init; }

    /// <summary>False if the step's own Dataset wasn't opened or gives other rows each time, unless the user has declared it.</summary>
    [JsonIgnore]
    public bool CanCompareData => SampledRows > 0 || HasDeclaredData;

    /// <summary>Reads the result of <see cref="Encode"/>.</summary>
    /// <exception cref="InvalidDataException">It's damaged or too large.</exception>
    public static StepObservations Parse(ReadOnlySpan<byte> json)
    {
        if (json.Length > MaxBytes)
        {
            throw new InvalidDataException($"its observations have more than {MaxBytes} bytes");
        }

        var parsed = UntrustedJson.Parse<StepObservations>(json, ChildRequest.Json);
        return parsed.Items.Concat(parsed.Parts?.Select(part => part.ToObservation()) ?? []).All(item => item.IsValid())
            ? parsed
            : throw new InvalidDataException("one of its observations is too long, or has a control character");
    }

    public byte[] Encode() => JsonSerializer.SerializeToUtf8Bytes(this, ChildRequest.Json);

    /// <summary>Returns the facts that differ from those of an earlier call, the causes first.</summary>
    public IReadOnlyList<Observation> ListDifferences(StepObservations earlier)
    {
        var now = Items.ToLookup(item => item.Name, item => item.Value);
        var before = earlier.Items.ToLookup(item => item.Name, item => item.Value);
        var hasCache = Items.Concat(earlier.Items).Any(item => item.Kind == ObservationKind.Cache);
        var items = Items
            .UnionBy(earlier.Items, item => item.Name)
            .Where(item => IsComparable(item) && !now[item.Name].SequenceEqual(before[item.Name]));
        var parts = CompareParts(earlier).Where(one => one.IsLike == false).Select(one => one.Part.ToObservation());
        return [.. items.UnionBy(parts, item => item.Name).OrderBy(item => item.Kind)];

        // Code with a cache reads other files in its second call, and moved data have other names.
        bool IsComparable(Observation item) =>
            item switch
            {
                { Kind: ObservationKind.File, Value: not StepRead.Absent } when !hasCache => true,
                _ when IsRead(item) => now.Contains(item.Name) && before.Contains(item.Name),
                _ => !IsComputed(item) || (HardwareClass == earlier.HardwareClass && Items.Any(IsComputed)),
            };
    }

    /// <summary>Returns the names of the data that may differ from those of an earlier call, although <see cref="ListDifferences"/> doesn't have them.</summary>
    public IReadOnlyList<string> ListUncompared(StepObservations? earlier)
    {
        if (HasDeclaredData)
        {
            return [];
        }

        return Parts is null || earlier?.Parts is null
            ? ["the examples of the data"]
            : [.. CompareParts(earlier).Where(one => one.IsLike is null).Select(one => one.Part.Name).Distinct()];
    }

    /// <summary>Returns true if the rows or the initial weights differ from those of an earlier call, and no code, file or library does.</summary>
    public bool DiffersOnlyInValues(StepObservations earlier) =>
        ListDifferences(earlier).FirstOrDefault(item => item.Kind != ObservationKind.Variable)
            is { Kind: ObservationKind.Rows or ObservationKind.State };

    /// <summary>Returns true if the first step computes what it did in an earlier call. Null on other hardware, or without a proof.</summary>
    public bool? HasProofOf(StepObservations earlier) =>
        HardwareClass == earlier.HardwareClass && Items.Any(IsComputed) && earlier.Items.Any(IsComputed)
            ? !ListDifferences(earlier).Any(IsComputed)
            : null;

    /// <summary>Returns what was compared with an earlier call, such as "all of the data".</summary>
    public string DescribeData(StepObservations? earlier)
    {
        if (HasDeclaredData)
        {
            return "the declared files or version of the data";
        }

        return ListUncompared(earlier).Count == 0
            ? "all of the data"
            : $"only {SampledRows} of {CountText.Format(Rows, "example")} of the data";
    }

    /// <summary>Leaves out the results of the first trial, for a comparison with a search that may begin with another one.</summary>
    public StepObservations WithoutComputed() => this with { Items = [.. Items.Where(item => !IsComputed(item))] };

    /// <summary>Adds the facts about another step of the same sweep.</summary>
    public StepObservations Join(StepObservations other) =>
        this with
        {
            Items = [.. Items.Union(other.Items)],
            Parts = Parts is null || other.Parts is null ? null : [.. Parts, .. other.Parts],
        };

    /// <summary>Returns true for divco's own losses, and for what its seeding and its reading of the data affect.</summary>
    public static bool DependsOnDivco(Observation item) =>
        IsComputed(item) || item is { Kind: ObservationKind.Rows } or { Name: "the library divco" };

    /// <summary>Parts with one name belong to the steps of a sweep, in their order.</summary>
    private IEnumerable<(DataPart Part, bool? IsLike)> CompareParts(StepObservations earlier)
    {
        var before = (earlier.Parts ?? []).ToLookup(part => part.Name);
        return (Parts ?? [])
            .GroupBy(part => part.Name)
            .SelectMany(named =>
                named.Select((part, at) => (part, part.IsLike(before[named.Key].ElementAtOrDefault(at))))
            );
    }

    private static bool IsComputed(Observation item) => item.Kind is ObservationKind.State or ObservationKind.Proof;

    private static bool IsRead(Observation item) =>
        item.Kind
            is ObservationKind.File
                or ObservationKind.DataFile
                or ObservationKind.Cache
                or ObservationKind.Environment;
}
