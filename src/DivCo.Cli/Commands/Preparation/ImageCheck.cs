using System.Text.Json.Nodes;
using DivCo.Cli.Output;
using DivCo.Cli.Spec;
using DivCo.Protocol;
using DivCo.Protocol.V1;
using DivCo.Training.Rules;
using Google.Protobuf.WellKnownTypes;

namespace DivCo.Cli.Commands;

/// <summary>
/// Checks the images of a sweep on this machine, and prints their number, their sizes and the files that are left out. <c>divco validate</c> and
/// <c>divco run</c> use this class, so they accept the same images. It leaves their packs in the cache, where the servers find them.
/// </summary>
internal static class ImageCheck
{
    private static readonly string[] _fields =
    [
        "task",
        PythonStepFields.Path,
        "dataset.name",
        "dataset.path",
        "dataset.load_size",
        "dataset.crop",
        "dataset.flip",
        "dataset.subfolders",
        "dataset.held_out",
        "dataset.labels",
        "dataset.class_column",
        "dataset.direction",
        "model.image_size",
        "model.input_channels",
        "model.channels",
        "model.architecture",
        "batch_size",
    ];

    /// <summary>
    /// Checks the images. Prints the results, or returns them if the output is JSON. Leaves out folders that this machine doesn't have.
    /// </summary>
    /// <param name="spec">A sweep without errors.</param>
    /// <param name="preview">Draws the first images into this PNG file. Null for no picture.</param>
    /// <param name="withNamed">
    /// True to also check that this machine has data sets such as fashion-mnist. False if the sweep is for another machine.
    /// </param>
    /// <param name="withPixels">True to read all of a pack that has no source files. Otherwise, training finds its damaged images.</param>
    /// <param name="printsAfter">Another check that runs meanwhile, and whose results come first. Null if there is none.</param>
    public static async Task<(ExitCode Code, JsonArray? Found)> RunAsync(
        SweepSpec spec,
        Terminal terminal,
        CancellationToken cancel,
        string? preview = null,
        bool withNamed = false,
        bool withPixels = false,
        Task? printsAfter = null
    )
    {
        var found = new JsonArray();
        var code = ExitCode.Ok;
        var needsTest = spec.Metrics.Append(spec.Metric).Any(metric => MetricNames.IsEvaluated(metric?.Name ?? ""));
        var trials = SelectTrials(SweepDefaults.Apply(spec))
            .Where(trial => !PythonStepFields.HasPythonData(trial))
            .Where(trial =>
                trial.Dataset.Name == KnownDataset.ImageFolder || preview is not null || (withNamed && HasFiles(trial))
            )
            .ToList();
        if (preview is not null && trials.Count == 0)
        {
            terminal.WriteRemark("--preview: there is no picture, because the rows come from the step's Python");
        }

        foreach (var (number, trial) in trials.Index())
        {
            if (trial.Dataset.Name == KnownDataset.ImageFolder && !DatasetPaths.Exists(trial.Dataset.Path))
            {
                terminal.WriteInfo(
                    $"warning: the images in '{trial.Dataset.Path}' were not checked, because this machine doesn't have them; each server needs this folder below its DIVCO_DATA"
                );
                continue;
            }

            var picture = preview is null || number == 0 ? preview : Numbered(preview, number);
            var reading = Task.Run(() => ImageReport.Create(trial, needsTest, picture, withPixels), cancel);
            if (printsAfter is not null)
            {
                await printsAfter;
            }

            ImageReport? report;
            try
            {
                report = await reading.WaitAsync(cancel);
            }
            catch (Exception e) when (Invocation.IsExpected(e))
            {
                Invocation.WriteErrors(e, terminal);
                code = ExitCode.Usage;
                continue;
            }

            if (report is not null)
            {
                found.Add(report.Json);
                if (!terminal.Json)
                {
                    terminal.Out.WriteLine(string.Join('\n', report.Lines));
                }

                foreach (var warning in terminal.MessageFormat == OutputFormat.Json ? report.Warnings : [])
                {
                    terminal.Write(new Message(MessageKind.Warning, warning));
                }
            }

            if (picture is not null)
            {
                terminal.WriteInfo($"preview of the first training images: {Display.FormatPath(picture)}");
            }
        }

        return (code, found);
    }

    /// <summary>
    /// Returns one trial for each image folder that the search can choose, because each folder needs a check. These trials have the largest batch
    /// size that the search can choose. Of all other searched fields, they have the first value.
    /// </summary>
    private static IEnumerable<TrialSpec> SelectTrials(SweepSpec spec)
    {
        var first = (
            from field in _fields
            where spec.Parameters.ContainsKey(field)
            let value = Example(field, spec.Parameters[field])
            where value is not null
            select KeyValuePair.Create(field, value)
        ).ToList();
        return spec.Parameters.TryGetValue("dataset.path", out var paths)
            ? paths.Values.Select(path =>
                SweepDefaults.Resolve(spec, first.Append(KeyValuePair.Create("dataset.path", path)))
            )
            : [SweepDefaults.Resolve(spec, first)];
    }

    /// <summary>Returns whether a trial's data set consists of files. The images of the synthetic data sets are computed.</summary>
    private static bool HasFiles(TrialSpec trial) =>
        KnownDataset.All.Any(known => known.Name == trial.Dataset.Name && !known.HasModes);

    private static string Numbered(string file, int number) =>
        Path.Combine(
            Path.GetDirectoryName(file)!,
            $"{Path.GetFileNameWithoutExtension(file)}-{number}{Path.GetExtension(file)}"
        );

    private static Value? Example(string field, ParameterSpec drawn) =>
        field == "batch_size"
            ? Value.ForNumber(drawn.Values.Select(value => value.NumberValue).DefaultIfEmpty(drawn.Max).Max())
            : drawn.Values.FirstOrDefault();
}
