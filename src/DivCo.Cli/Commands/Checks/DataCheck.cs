using System.Text.Json.Nodes;
using DivCo.Api.V1;
using DivCo.Cli.Output;
using DivCo.Formats;
using DivCo.Images;
using DivCo.Images.Folders;
using DivCo.Submit.Spec;
using DivCo.Sweeps.Settings;
using Google.Protobuf.WellKnownTypes;

namespace DivCo.Cli.Commands;

/// <summary>
/// Checks the data of a sweep on this machine, and prints a <see cref="DataReport"/>. <c>divco validate</c>, <c>run</c> and <c>submit</c> use this
/// class, so they accept the same data. It leaves the packs of folders in the cache, where the servers find them.
/// </summary>
internal static class DataCheck
{
    private static readonly string[] _fields =
    [
        "task",
        "dataset.name",
        "dataset.path",
        "dataset.load_size",
        "dataset.crop",
        "dataset.flip",
        .. ImagePatterns.Fields,
        .. SplitFields.All,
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
    /// <param name="withDetails">True to also say how training changes the images.</param>
    /// <param name="codeCheck">The check of the sweep's own metrics, whose results come first. Null if there is none.</param>
    public static async Task<(ExitCode Code, JsonArray? Found)> RunAsync(
        ResolvedSpec spec,
        Terminal terminal,
        CancellationToken cancel,
        string? preview = null,
        bool withNamed = false,
        bool withDetails = false,
        Task? codeCheck = null
    )
    {
        var found = new JsonArray();
        var code = ExitCode.Ok;
        var needsTest = spec.Given.Goal.Any(metric => MetricNames.IsEvaluated(metric?.Name ?? ""));
        var trials = SelectTrials(spec.Complete)
            .Where(trial =>
                trial.Dataset.Name == KnownDataset.ImageFolder || preview is not null || (withNamed && HasFiles(trial))
            )
            .ToList();
        if (preview is not null && trials.Count == 0)
        {
            terminal.WriteNotice("--preview: there is no picture, because the examples come from your Python code");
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
            picture = picture is null ? null : HideInside(picture, trial.Dataset.Path);
            var reading = Task.Run(() => Read(trial, picture), cancel);
            if (codeCheck is not null)
            {
                await codeCheck;
            }

            DataReport? report;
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
                report.Write(terminal);
            }

            if (picture is not null)
            {
                terminal.WriteInfo($"preview of the first training images: {Display.FormatPath(picture)}");
            }
        }

        return (code, found);

        DataReport? Read(TrialSpec trial, string? picture)
        {
            var report = DataReport.Create(trial, needsTest, picture, withDetails);
            var root = Environment.GetEnvironmentVariable(KnownDataset.RootVariable);
            var path = DatasetRequest.For(trial, Split.Train, root).Path;
            foreach (var request in SweepDatasets.ListSources(spec.Complete, root).Where(one => one.Path == path))
            {
                SearchValidation.Require(SearchValidation.KeepHoldOut(spec), request);
            }

            return report;
        }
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
        var drawn = spec.Parameters.TryGetValue("dataset.path", out var paths)
            ? paths.Values.Select(path => first.Append(KeyValuePair.Create("dataset.path", path)))
            : [first];
        return TrainingWay.Of(spec).ResolveImageTrials(spec, drawn);
    }

    /// <summary>Returns whether a trial's data set consists of files. The images of the synthetic data sets are computed.</summary>
    private static bool HasFiles(TrialSpec trial) =>
        KnownDataset.All.Any(known => known.Name == trial.Dataset.Name && !known.HasModes);

    /// <summary>Gives a picture inside the data set's folder a hidden name, so that it doesn't become a training image.</summary>
    private static string HideInside(string picture, string folder) =>
        folder != "" && picture.StartsWith($"{Path.TrimEndingDirectorySeparator(folder)}/", StringComparison.Ordinal)
            ? Path.Combine(Path.GetDirectoryName(picture)!, $".{Path.GetFileName(picture)}")
            : picture;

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
