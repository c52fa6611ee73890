using System.Text.Json;
using System.Text.Json.Serialization;
using DivCo.Children;
using DivCo.Formats;

namespace DivCo.Loops;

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
        return parsed.Items.All(item => item.IsValid())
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
        return
        [
            .. from item in Items.UnionBy(earlier.Items, item => item.Name)
            where IsComparable(item) && !now[item.Name].SequenceEqual(before[item.Name])
            orderby item.Kind
            select item,
        ];

        // Code with a cache reads other files in its second call, and moved data have other names.
        bool IsComparable(Observation item) =>
            item switch
            {
                { Kind: ObservationKind.File, Value: not StepRead.Absent } when !hasCache => true,
                _ when IsRead(item) => now.Contains(item.Name) && before.Contains(item.Name),
                _ => !IsComputed(item) || (HardwareClass == earlier.HardwareClass && Items.Any(IsComputed)),
            };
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

    /// <summary>Returns how much of the step's own Dataset was observed, such as "64 of 1,000 rows of the data". Null if nothing was.</summary>
    public string? DescribeData()
    {
        var declared = HasDeclaredData ? ", and their declared files or version" : "";
        return Rows == 0 ? null : $"{SampledRows} of {CountText.Format(Rows, "example")} of the data{declared}";
    }

    /// <summary>Leaves out the results of the first trial, for a comparison with a search that may begin with another one.</summary>
    public StepObservations WithoutComputed() => this with { Items = [.. Items.Where(item => !IsComputed(item))] };

    /// <summary>Adds the facts about another step of the same sweep.</summary>
    public StepObservations Join(StepObservations other) => this with { Items = [.. Items.Union(other.Items)] };

    /// <summary>Returns true for divco's own losses, and for what its seeding and its reading of the data affect.</summary>
    public static bool DependsOnDivco(Observation item) =>
        IsComputed(item) || item is { Kind: ObservationKind.Rows } or { Name: "the library divco" };

    private static bool IsComputed(Observation item) => item.Kind is ObservationKind.State or ObservationKind.Proof;

    private static bool IsRead(Observation item) =>
        item.Kind
            is ObservationKind.File
                or ObservationKind.DataFile
                or ObservationKind.Cache
                or ObservationKind.Environment;
}
