using DivCo.Api.V1;
using DivCo.Cluster.Trials;
using DivCo.Formats;
using DivCo.Sweeps.Settings;
using Google.Protobuf.WellKnownTypes;

namespace DivCo.Cluster.Results;

/// <summary>Exporter of one trial's reports: writes each metrics line once to the trial's event files and once to MLflow.</summary>
/// <param name="spec">The sweep's complete spec. The values of its metric are also kept in memory.</param>
/// <param name="events">Folder of the trial's event files.</param>
internal sealed class TrialExport(SweepSpec spec, TrialFolders folders, string events)
{
    /// <summary>Maximum number of lines that are read and sent to MLflow at a time.</summary>
    private const int MaxLines = 1000;

    private readonly SortedDictionary<int, double> _values = [];
    private MetricsReader _reader = new(folders.Metrics, afterStep: 0);
    private MetricsReader _unsent = new(folders.Metrics, afterStep: 0);
    private EventFile? _scalars;
    private EventFile? _pictures;
    private int _pictured = -1;
    private int _uploaded = -1;
    private ulong? _seen;
    private ulong? _sent;
    private MlflowRun? _run;
    private uint? _firstEpoch;

    /// <summary>The set that gets the name of each exported metric. The trials of a sweep share it.</summary>
    public HashSet<string> MetricNames { get; init; } = [];

    /// <summary>Values of the sweep's metric by step.</summary>
    public IReadOnlyDictionary<int, double> Values => _values;

    /// <summary>Returns true if <see cref="Update"/> has exported this revision of the trial.</summary>
    public bool IsUpToDate(Trial trial) => _seen == trial.Revision;

    /// <summary>Exports what the trial reported since the last call.</summary>
    /// <param name="claim">The right to write into the sweep's folder. Null to write without a check.</param>
    public async Task Update(Trial trial, SweepClaim? claim = null)
    {
        if (IsUpToDate(trial))
        {
            return;
        }

        await NoticeStartOver();
        if (_scalars is null)
        {
            _scalars = new EventFile(events);
            _scalars.AddSettings(ListSettings(trial));
        }

        await foreach (var line in _reader.Read(CancellationToken.None))
        {
            _scalars.Add(line.Step, line.At, line.Metrics);
            MetricNames.UnionWith(line.Metrics.Keys);
            if (line.Metrics.TryGetValue(spec.Goal[0].Name, out var value) && double.IsFinite(value))
            {
                _values[line.Step] = value;
            }

            await _scalars.FlushIfFull(claim);
        }

        await _scalars.Flush(claim);
        await AddPictures(claim);
        _seen = trial.Revision;
    }

    /// <summary>
    /// Sends the lines that MLflow doesn't have yet. Reads the lines from the trial's file again, instead of keeping them in memory, because MLflow
    /// may be unreachable for days.
    /// </summary>
    /// <exception cref="HttpRequestException">MLflow lacks some lines. After a refusal, only the trial's next revision is sent again.</exception>
    public async Task Send(Trial trial, MlflowClient mlflow)
    {
        try
        {
            await SendLines(trial, mlflow);
            _sent = trial.Revision;
        }
        catch (HttpRequestException e) when (MlflowRules.IsRefusal(e))
        {
            _sent = trial.Revision;
            throw;
        }
    }

    private async Task SendLines(Trial trial, MlflowClient mlflow)
    {
        // MLflow can't change the start time of a run, so a trial gets its run when it starts.
        for (var isMore = _sent != trial.Revision && (trial.StartedAt ?? trial.EndedAt) is not null; isMore; )
        {
            _run ??= await mlflow.Open(trial, ListSettings(trial));

            // Advance the reader only after MLflow has accepted the lines.
            var next = _unsent.Copy();
            var lines = await next.Read(CancellationToken.None).Take(MaxLines).ToListAsync();
            await mlflow.Send(_run, trial, lines);
            _unsent = next;
            isMore = lines.Count == MaxLines;
        }
    }

    /// <summary>Sends the pictures that MLflow doesn't have yet. Call <see cref="Send"/> first.</summary>
    public async Task SendPictures(MlflowClient mlflow)
    {
        foreach (var (step, path) in _run is not null && _uploaded < _pictured ? ListPictures(_uploaded) : [])
        {
            await mlflow.SendPicture(_run!, path);
            _uploaded = step;
        }
    }

    private IEnumerable<(string Path, Value Value)> ListSettings(Trial trial) =>
        ListSettings(SweepDefaults.Resolve(spec, trial.Parameters), trial.Parameters.Keys);

    /// <summary>Returns all settings of a complete trial by name. A list, a tuple or a dictionary becomes a string.</summary>
    public static IEnumerable<(string Path, Value Value)> ListSettings(TrialSpec trial, ICollection<string> searched)
    {
        var settings = Flatten("", Struct.Parser.ParseJson(TrialFile.Write(trial))).ToList();
        var names = ArgumentValue.NameSettings([.. settings.Select(setting => setting.Path)], searched);
        return settings.Select(setting => (names[setting.Path], setting.Value));

        static IEnumerable<(string Path, Value Value)> Flatten(string prefix, Struct section) =>
            section.Fields.SelectMany(field =>
                field.Value switch
                {
                    _ when ArgumentValue.IsAt(prefix) => [(prefix + field.Key, Simplify(field.Value))],
                    { StructValue: { } inner } => Flatten($"{prefix}{field.Key}.", inner),
                    { ListValue: { } list } => [(prefix + field.Key, Value.ForString($"{list}"))],
                    { HasStringValue: true } =>
                    [
                        (prefix + field.Key, Value.ForString(UploadName.Split(field.Value.StringValue).Name)),
                    ],
                    _ => [(prefix + field.Key, field.Value)],
                }
            );
    }

    private IEnumerable<(int Step, string Path)> ListPictures(int afterStep) =>
        folders.ListPictures().Where(picture => picture.Step > afterStep);

    /// <summary>Exports everything again if the trial has started over. Without a checkpoint, it may get other hardware, and so other values.</summary>
    private async Task NoticeStartOver()
    {
        var first = await new MetricsReader(folders.Metrics, afterStep: 0)
            .Read(CancellationToken.None)
            .FirstOrDefaultAsync();
        if (first?.Epoch != _firstEpoch)
        {
            _reader = new(folders.Metrics, afterStep: 0);
            _unsent = new(folders.Metrics, afterStep: 0);
            _scalars = null;
            _pictures = null;
            _firstEpoch = first?.Epoch;
            _pictured = -1;
            _uploaded = -1;
            _values.Clear();
        }
    }

    /// <summary>
    /// Exports new sample pictures. They get their own TensorBoard run, because TensorBoard reads only one file of each run at a time.
    /// </summary>
    private async Task AddPictures(SweepClaim? claim)
    {
        foreach (var (step, path) in ListPictures(_pictured))
        {
            _pictures ??= new EventFile(Path.Combine(events, "samples"));
            _pictures.AddPicture(step, File.GetLastWriteTimeUtc(path), await File.ReadAllBytesAsync(path));
            _pictured = step;
            await _pictures.Flush(claim); // after a restart, all pictures are new
        }

        if (_pictures is not null)
        {
            await _pictures.Flush(claim); // repeats a write that failed
        }
    }

    /// <summary>Converts a parameter value to a number, string or bool.</summary>
    public static object ToObject(Value value) =>
        Simplify(value) switch
        {
            { HasNumberValue: true } number => number.NumberValue,
            { HasBoolValue: true } truth => truth.BoolValue,
            var text => text.StringValue,
        };

    /// <summary>Returns a number, a string or a boolean, because other tools know no other parameters.</summary>
    private static Value Simplify(Value value) =>
        value switch
        {
            { HasBoolValue: true } => value,
            _ when ArgumentValue.ToNumber(value) is { } number => Value.ForNumber(number),
            { HasStringValue: true } => Value.ForString(UploadName.Split(value.StringValue).Name),
            _ => Value.ForString(ArgumentValue.Format(value)),
        };
}
