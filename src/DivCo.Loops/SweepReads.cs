using System.Text.Json;
using DivCo.Children;
using DivCo.Formats;
using DivCo.Sweeps.Settings;

namespace DivCo.Loops;

/// <summary>The content of a sweep's <c>reads.json</c>: the inputs that its trials have read, and that each later child must get too.</summary>
/// <param name="Constructions">They show changes that come in other ways, such as weights that an extension reads.</param>
internal sealed record SweepReads(IReadOnlyList<StepRead> Reads, IReadOnlyList<StepConstruction> Constructions)
{
    private const int MaxReads = 4000;
    private const int MaxConstructions = 1000;
    private const int MaxTextLetters = 2 << 20;
    private const int MaxBytes = 32 << 20;
    private const string WorkingFolder = ".";
    private const string WayOut = "repeat the call with resume=False, or with the sweep's id in resume=";

    private static readonly Lock _writing = new();

    public static SweepReads Empty { get; } = new([], []);

    /// <summary>Reads a sweep's file. Empty without a sweep, or before its first trial.</summary>
    /// <exception cref="ChildException">The file is damaged or can't be read.</exception>
    public static SweepReads Read(SweepFolder? sweep)
    {
        if (sweep is null || !File.Exists(sweep.Reads))
        {
            return Empty;
        }

        try
        {
            var file = new FileInfo(sweep.Resolve(sweep.Reads));
            return file.Length is > 0 and <= MaxBytes
                ? Parse(File.ReadAllBytes(file.FullName))
                : throw new InvalidDataException($"expected 1 to {MaxBytes} bytes, found {file.Length}");
        }
        catch (Exception e) when (e is InvalidDataException or IOException or UnauthorizedAccessException)
        {
            throw ChildException.Missing(
                $"{sweep.Reads} can't be read ({e.Message}); restore it, or delete it to use the loop's files as they are now",
                e
            );
        }
    }

    /// <exception cref="InvalidDataException">The content is damaged.</exception>
    public static SweepReads Parse(ReadOnlySpan<byte> json)
    {
        var parsed = UntrustedJson.Parse<SweepReads>(json, ChildRequest.Json);
        return AreValid(parsed.Reads) ? parsed : throw new InvalidDataException("it lists impossible files");
    }

    public static bool AreValid(IReadOnlyList<StepRead> reads) =>
        reads.Count <= MaxReads && reads.All(read => read.IsValid());

    /// <summary>Changes a sweep's file, and returns its new content.</summary>
    /// <remarks>Another server may overwrite the change. A later trial then adds it again, and the files' times show an edit in between.</remarks>
    /// <exception cref="IOException">The file can't be written.</exception>
    public static SweepReads Update(SweepFolder sweep, SweepClaim? claim, Func<SweepReads, SweepReads> change)
    {
        lock (_writing)
        {
            var before = Read(sweep);
            var after = change(before);
            if (!after.Reads.SequenceEqual(before.Reads) || !after.Constructions.SequenceEqual(before.Constructions))
            {
                var json = JsonSerializer.Serialize(after, ChildRequest.Json);
                claim.Write(sweep.Reads, path => AtomicFile.Write(path, json, AtomicFile.Private));
            }

            return after;
        }
    }

    /// <summary>Returns the inputs that can change what a later child reads. Of the others, a sweep has only digests.</summary>
    public static IEnumerable<CodeInput> ListStored(IEnumerable<StepRead> reads) =>
        from read in reads
        where read.Text is not null || read.Kind == ReadKind.Variable
        let content = new[] { $"{read.Kind}", read.Name, read.Digest, read.Text }
        select new CodeInput($"the stored copy of {read.Name}", JsonSerializer.Serialize(content));

    /// <summary>Returns the message that gives these inputs to a child.</summary>
    public SetupRole.Expect CreateRequest(Trust trust, string? results)
    {
        var refusals =
            from named in Reads.GroupBy(read => read.Name)
            let refusal = trust.FindRefusal(ListStored(named))
            where refusal is not null
            select KeyValuePair.Create(named.Key, refusal);
        var byName = refusals.ToDictionary();
        if (trust.FindFolderRefusal() is { } moved)
        {
            byName[WorkingFolder] = moved;
        }

        return new(Reads, results, byName);
    }

    /// <summary>Returns a copy with the inputs that a trial is the first to read.</summary>
    /// <param name="start">The time at which the sweep was started or continued.</param>
    public SweepReads Add(IReadOnlyList<StepRead> found, DateTimeOffset start, DateTimeOffset now)
    {
        // A trial may have read a cache before its writer has reported it.
        var written = found.Where(read => read.Digest == StepRead.Written).ToList();
        var reads = Reads.Where(read => read.Digest == StepRead.Written || !written.Exists(read.HasNameOf)).ToList();
        var room = MaxTextLetters - reads.Sum(read => read.Text?.Length ?? 0);
        foreach (var read in found.Where(read => reads.Count < MaxReads && !reads.Exists(read.HasNameOf)))
        {
            var isLost = read.Seconds > ToSeconds(start) && read.Seconds <= ToSeconds(now);
            var text = !isLost && read.Text?.Length <= room ? read.Text : null;
            room -= text?.Length ?? 0;
            reads.Add(new(read.Kind, read.Name, isLost ? StepRead.Lost : read.Digest, text, Seconds: null));
        }

        return this with
        {
            Reads = reads,
        };

        static double ToSeconds(DateTimeOffset time) => (time - DateTimeOffset.UnixEpoch).TotalSeconds;
    }

    public SweepReads Add(StepConstruction found) =>
        Constructions.Count < MaxConstructions && Constructions.All(known => known.Key != found.Key)
            ? this with
            {
                Constructions = [.. Constructions, found],
            }
            : this;

    /// <summary>Returns the first of these inputs that a child has read with another content. Null if there is none.</summary>
    public StepRead? FindChanged(IReadOnlyList<StepRead> found) =>
        Reads.FirstOrDefault(known =>
            found.Any(read => read.Kind != ReadKind.Declared && read.HasNameOf(known) && read.DiffersFrom(known.Digest))
        );

    /// <summary>Returns why a child with these inputs doesn't belong to the sweep. Null if it does.</summary>
    public string? FindRefusal(IReadOnlyList<StepRead> found) =>
        FindChanged(found) switch
        {
            null => null,
            { Digest: StepRead.Lost } lost =>
                $"{lost.Describe()} has changed since the sweep started, before any trial had read it; to train with it, {WayOut}",
            var changed =>
                $"{changed.Describe()} has changed since the sweep started; undo the change, or to train with it, {WayOut}",
        };

    /// <inheritdoc cref="FindRefusal(IReadOnlyList{StepRead})"/>
    /// <remarks>A trial's proofs compare it with itself, and can say more.</remarks>
    public string? FindRefusal(StepConstruction found)
    {
        var known = Constructions.FirstOrDefault(one => one.Key == found.Key && one.Trial != found.Trial);
        if (known is null || (known.Tensors, known.Rows) == (found.Tensors, found.Rows))
        {
            return null;
        }

        var part = known.Tensors != found.Tensors ? "initial weights" : "examples of the data";
        return $"the {part} differ from those of trial {known.Trial}, which has the same arguments and seed; "
            + $"undo the change of their files, or to train with it, {WayOut}";
    }
}

/// <summary>The result of constructing a step and its data.</summary>
/// <param name="Key">A digest of the settings, the versions and the hardware on which the result may depend.</param>
/// <param name="Tensors">A digest of the initial tensors.</param>
/// <param name="Rows">A digest of the fingerprint of the step's own Dataset.</param>
internal sealed record StepConstruction(string Key, int Trial, string Tensors, string Rows);
