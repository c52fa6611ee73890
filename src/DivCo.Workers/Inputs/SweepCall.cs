using System.Text.Json;
using System.Text.Json.Serialization;
using DivCo.Api.V1;
using DivCo.Children;
using DivCo.Formats;
using DivCo.Sweeps.Settings;

namespace DivCo.Workers;

/// <summary>The record of what the call that started a sweep has observed, stored as <c>call.json</c>. Only its <see cref="Places"/> ever change.</summary>
/// <param name="Settings">A digest of the sweep's name and settings, without the places and the content of its files.</param>
public sealed record SweepCall(string Settings)
{
    private const int MaxBytes = 3 << 20;

    private static readonly JsonSerializerOptions _json = new(UntrustedJson.Stored)
    {
        PropertyNamingPolicy = JsonNamingPolicy.SnakeCaseLower,
        Converters = { new JsonStringEnumConverter(JsonNamingPolicy.SnakeCaseLower, allowIntegerValues: false) },
        WriteIndented = true,
    };

    /// <summary>Stands for the record of a sweep that has none.</summary>
    public static SweepCall None { get; } = new(Settings: "");

    /// <summary>The build of divco that has observed the call. Null for the first release.</summary>
    public string? Build { get; init; }

    /// <summary>Null for a built-in task, and for code that the caller couldn't open.</summary>
    public StepObservations? Step { get; init; }

    /// <summary>The values of <c>trial.module</c> that <see cref="Step"/> describes. Users may extend the sweep with others later.</summary>
    public IReadOnlyList<string> Bundles { get; init; } = [];

    /// <summary>The inputs that the settings name. Those that the caller couldn't see are missing.</summary>
    public IReadOnlyList<NamedInput> Inputs { get; init; } = [];

    /// <summary>The <see cref="DivCo.Sweeps.Settings.ImageReader.Version"/> that has hashed the images in <see cref="Inputs"/>.</summary>
    public int ImageReader { get; init; }

    /// <summary>The <see cref="PythonStepConfig.Rules"/> with which the sweep began. Null for the releases that stored none.</summary>
    public int? Rules { get; init; }

    /// <summary>True if the call has continued trials that were trained with other code or data.</summary>
    public bool HasChanged { get; init; }

    /// <summary>The fields of the trial that the user has set, such as <c>trial.steps</c>. Null if they are unknown.</summary>
    public IReadOnlyList<string>? Given { get; init; }

    /// <summary>
    /// The bundles and paths of the latest call, by those in the sweep's spec. A bundle holds the places of the project and its data, so a move gives
    /// another one. The spec keeps the first ones as names, so a move changes no trial.
    /// </summary>
    public IReadOnlyDictionary<string, string> Places { get; init; } = new Dictionary<string, string>();

    /// <exception cref="InvalidDataException">The text isn't a result of <see cref="Encode"/>.</exception>
    public static SweepCall Parse(ReadOnlySpan<byte> json)
    {
        if (json.Length > MaxBytes)
        {
            throw new InvalidDataException($"it has more than {MaxBytes} bytes");
        }

        var call = UntrustedJson.Parse<SweepCall>(json, _json);
        return call.Places.All(place => IsSameKind(place.Key, place.Value))
            ? call
            : throw new InvalidDataException("one of its places is of another kind than the value that it stands for");
    }

    /// <summary>Reads the record of a sweep. Null if it has none.</summary>
    /// <exception cref="IOException">The file is damaged, or can't be read.</exception>
    public static SweepCall? Read(SweepFolder sweep)
    {
        try
        {
            return new FileInfo(sweep.Resolve(sweep.Call)) switch
            {
                { Exists: false } => null,
                { Length: 0 or > MaxBytes } file => throw new InvalidDataException($"it has {file.Length} bytes"),
                var file => Parse(File.ReadAllBytes(file.FullName)),
            };
        }
        catch (InvalidDataException e)
        {
            throw new IOException(
                $"{sweep.Call} is damaged: {e.Message}; delete it if you know that the sweep's code and data are unchanged, and name the sweep with --resume-id",
                e
            );
        }
    }

    /// <summary>Returns a trial of a sweep with the bundles and paths of the sweep's latest call.</summary>
    /// <inheritdoc cref="Read" path="/exception"/>
    public static TrialSpec Locate(SweepFolder sweep, TrialSpec trial) =>
        Read(sweep)?.Locate(new SweepSpec { Trial = trial }).Trial ?? trial;

    /// <summary>Returns the rules of a sweep's loop. Without a record, no call has packed it anew, so its bundle decides.</summary>
    /// <inheritdoc cref="Read" path="/exception"/>
    public static int ReadRules(SweepFolder sweep) => Read(sweep)?.GetRules() ?? PythonStepConfig.LatestRules;

    /// <summary>Returns the <see cref="Rules"/>, also for the releases that stored none.</summary>
    public int GetRules() => Rules ?? (Build is null ? 0 : 1);

    /// <summary>Returns true if the user has left a field of the trial to a default or a suggestion.</summary>
    public bool LeavesOpen(string field) => Given?.Contains(field) == false;

    public byte[] Encode() => JsonSerializer.SerializeToUtf8Bytes(this, _json);

    public void Write(SweepFolder sweep, SweepClaim? claim) =>
        claim.Write(sweep.Resolve(sweep.Call), pinned => AtomicFile.Write(pinned, file => file.Write(Encode())));

    /// <summary>Returns the names of all that differs from an earlier call.</summary>
    public IReadOnlyList<string> ListDifferences(SweepCall earlier)
    {
        // Only a proof shows that another path leads to the same content.
        var hasProof = HasProofOf(earlier) == true;
        var inputs = ListChangedInputs(earlier).Where(input => input.Use != InputUse.Place || !hasProof);
        var observed = earlier.Step is { } before ? Step?.ListDifferences(before) : null;
        return [.. inputs.Select(input => input.Name), .. (observed ?? []).Select(one => one.Name)];
    }

    /// <summary>Returns the names of the differences that an upgrade could explain. Empty if this build has observed the earlier call too.</summary>
    public IEnumerable<string> ListUpgradeEffects(SweepCall earlier) =>
        Build != earlier.Build && Step is { } now && earlier.Step is { } before
            ? now.ListDifferences(before).Where(StepObservations.DependsOnDivco).Select(one => one.Name)
            : [];

    public IEnumerable<NamedInput> ListChangedInputs(SweepCall earlier)
    {
        var before = earlier.Inputs.ToLookup(input => input.Name, input => input.Value);
        return Inputs.Where(input => before[input.Name].Any(value => value != input.Value));
    }

    /// <summary>Returns true if the training begins as that of an earlier call did. Null if nobody can tell, for example on other hardware.</summary>
    public bool? HasProofOf(SweepCall earlier)
    {
        if (Bundles.Count == 0)
        {
            return ListChangedInputs(earlier).All(input => input.Use != InputUse.Training);
        }

        return earlier.Step is { } before ? Step?.HasProofOf(before) : null;
    }

    /// <summary>Returns this record with the places of a call that has no differences.</summary>
    /// <param name="stored">The sweep's spec.</param>
    /// <param name="given">The spec of that call.</param>
    public SweepCall Move(SweepSpec stored, SweepSpec given)
    {
        var moves =
            from old in ListPlaces(stored)
            join now in ListPlaces(given) on old.Field equals now.Field
            where old.Value != now.Value && IsSameKind(old.Value, now.Value)
            select KeyValuePair.Create(old.Value, now.Value);
        return this with { Places = moves.DistinctBy(move => move.Key).ToDictionary() };
    }

    /// <summary>Returns a copy of the sweep's spec with the present places.</summary>
    public SweepSpec Locate(SweepSpec stored) => ReplacePlaces(stored, name => Places.GetValueOrDefault(name, name));

    /// <summary>Reverses <see cref="Locate(SweepSpec)"/>.</summary>
    public SweepSpec WithKnownNames(SweepSpec given) =>
        ReplacePlaces(given, place => Places.FirstOrDefault(one => one.Value == place).Key ?? place);

    private static IEnumerable<(string Field, string Value)> ListPlaces(SweepSpec spec) =>
        UploadFields
            .ListCode(spec)
            .Concat(SettingChanges.ListPathArguments(spec).Select(one => (one.Name, one.Path.StringValue)));

    private static bool IsSameKind(string name, string place) =>
        UploadFields.IsUpload(name)
            ? UploadFields.IsUpload(place) && UploadName.Split(name).Name == UploadName.Split(place).Name
            : Path.IsPathRooted(name) && Path.IsPathRooted(place);

    private static SweepSpec ReplacePlaces(SweepSpec spec, Func<string, string> other)
    {
        var copy = UploadFields.ReplaceValues(spec, other);
        foreach (var (_, path) in SettingChanges.ListPathArguments(copy))
        {
            path.StringValue = other(path.StringValue);
        }

        return copy;
    }
}

/// <summary>A folder, a file or a checkpoint that a setting names.</summary>
/// <param name="Name">Its name in a message, such as "the test images of dataset.path".</param>
/// <param name="Value">A string that changes with it, usually a hash of its content.</param>
public sealed record NamedInput(InputUse Use, string Name, string Value);

public enum InputUse
{
    Training,

    Measuring,

    /// <summary>A path that a Python step gets as an argument. Its value is the path itself.</summary>
    Place,
}
