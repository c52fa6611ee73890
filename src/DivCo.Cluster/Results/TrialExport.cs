using System.Text.Json;
using DivCo.Cluster.Options;
using DivCo.Cluster.Trials;
using DivCo.Protocol.V1;
using Google.Protobuf.WellKnownTypes;

namespace DivCo.Cluster.Results;

/// <summary>Exporter of one trial's reports: writes each metrics line once to the trial's event files and once to MLflow.</summary>
/// <param name="metric">Name of the sweep's metric, whose values are also kept in memory.</param>
/// <param name="events">Folder of the trial's event files.</param>
internal sealed class TrialExport(string metric, TrialFolders folders, string events)
{
    /// <summary>Maximum number of lines that are read and sent to MLflow at a time.</summary>
    private const int MaxLines = 1000;

    private readonly SortedDictionary<int, double> _values = [];
    private MetricsReader _reader = new(folders.Metrics, afterStep: 0);
    private MetricsReader _unsent = new(folders.Metrics, afterStep: 0);
    private EventFile? _scalars;
    private EventFile? _pictures;
    private int _pictured;
    private ulong? _seen;
    private ulong? _sent;
    private string? _run;
    private uint? _firstEpoch;

    /// <summary>Values of the sweep's metric by step.</summary>
    public IReadOnlyDictionary<int, double> Values => _values;

    /// <summary>Exports what the trial reported since the last call.</summary>
    public async Task Update(Trial trial)
    {
        if (_seen == trial.Revision)
        {
            return;
        }

        await WriteParameters(trial);
        await NoticeStartOver();
        _scalars ??= new EventFile(events);
        await foreach (var line in _reader.Read(CancellationToken.None))
        {
            _scalars.Add(line.Step, line.At, line.Metrics);
            if (line.Metrics.TryGetValue(metric, out var value) && double.IsFinite(value))
            {
                _values[line.Step] = value;
            }
        }

        await _scalars.Flush();
        await AddPictures();
        _seen = trial.Revision;
    }

    /// <summary>
    /// Sends the lines that MLflow doesn't have yet. Reads the lines from the trial's file again, instead of keeping them in memory, because MLflow
    /// may be unreachable for days.
    /// </summary>
    public async Task Send(Trial trial, MlflowClient mlflow)
    {
        for (var isMore = _sent != trial.Revision; isMore; )
        {
            // Advance the reader only after MLflow has accepted the lines.
            var next = _unsent.Copy();
            var lines = await next.Read(CancellationToken.None).Take(MaxLines).ToListAsync();
            _run = await mlflow.Send(_run, trial, lines);
            _unsent = next;
            isMore = lines.Count == MaxLines;
        }

        _sent = trial.Revision;
    }

    /// <summary>Exports everything again if the trial has started over. After --fresh on other hardware, the same steps have other values.</summary>
    private async Task NoticeStartOver()
    {
        var first = await new MetricsReader(folders.Metrics, afterStep: 0)
            .Read(CancellationToken.None)
            .FirstOrDefaultAsync();
        if (first?.Epoch != _firstEpoch)
        {
            (_reader, _unsent) = (new(folders.Metrics, afterStep: 0), new(folders.Metrics, afterStep: 0));
            (_scalars, _pictures) = (null, null);
            (_firstEpoch, _pictured) = (first?.Epoch, 0);
            _values.Clear();
        }
    }

    /// <summary>
    /// Exports new sample pictures. They get their own TensorBoard run, because TensorBoard reads only one file of each run at a time.
    /// </summary>
    private async Task AddPictures()
    {
        if (!Directory.Exists(folders.Samples))
        {
            return;
        }

        foreach (var path in Directory.EnumerateFiles(folders.Samples, "step-*.png").Order(StringComparer.Ordinal))
        {
            if (
                int.TryParse(Path.GetFileNameWithoutExtension(path)["step-".Length..], out var step)
                && step > _pictured
            )
            {
                _pictures ??= new EventFile(Path.Combine(events, "samples"));
                _pictures.AddPicture(step, File.GetLastWriteTimeUtc(path), await File.ReadAllBytesAsync(path));
                _pictured = step;
            }
        }

        await (_pictures?.Flush() ?? Task.CompletedTask);
    }

    /// <summary>Writes the trial's hyperparameters to parameters.json, next to its metrics.</summary>
    private async Task WriteParameters(Trial trial)
    {
        var path = Path.Combine(Path.GetDirectoryName(folders.Metrics)!, "parameters.json");
        if (!File.Exists(path))
        {
            Directory.CreateDirectory(Path.GetDirectoryName(path)!);
            await File.WriteAllTextAsync(
                path,
                JsonSerializer.Serialize(
                    trial
                        .Parameters.OrderBy(drawn => drawn.Key, StringComparer.Ordinal)
                        .ToDictionary(drawn => drawn.Key, drawn => ToObject(drawn.Value))
                ) + "\n"
            );
        }
    }

    /// <summary>Converts a parameter value to a number, string or bool. Null for any other kind.</summary>
    public static object? ToObject(Value value) =>
        value.KindCase switch
        {
            Value.KindOneofCase.NumberValue => value.NumberValue,
            Value.KindOneofCase.StringValue => value.StringValue,
            Value.KindOneofCase.BoolValue => value.BoolValue,
            _ => null,
        };
}
