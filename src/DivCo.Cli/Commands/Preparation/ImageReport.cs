using System.Text.Json.Nodes;
using DivCo.Cli.Output;
using DivCo.Protocol;
using DivCo.Protocol.V1;
using DivCo.Training.Data;
using DivCo.Training.Data.Folders;
using DivCo.Training.Evaluation;
using DivCo.Training.Export;
using DivCo.Training.Rules;

namespace DivCo.Cli.Commands;

/// <summary>A description of a trial's folder of images on this machine, which is read in the same way as for training.</summary>
internal sealed record ImageReport(JsonNode Json, IReadOnlyList<string> Lines, IReadOnlyList<string> Warnings)
{
    /// <summary>Reads the images of a trial. Null for a data set with a name, because there is nothing to describe.</summary>
    /// <param name="needsTest">True if test images are required, because the metrics that compare trials need them.</param>
    /// <param name="preview">PNG file to write with the first images, as training sees them. Null for no picture.</param>
    /// <param name="withPixels">True to check each image of a pack.</param>
    /// <exception cref="DatasetException">The trial can't train on these images.</exception>
    public static ImageReport? Create(TrialSpec trial, bool needsTest, string? preview, bool withPixels)
    {
        var request = CreateRequest(trial, Split.Train);
        if (trial.Dataset.Name != KnownDataset.ImageFolder)
        {
            WritePreview(preview, DatasetCatalog.Open(request), trial);
            return null;
        }

        DatasetCatalog.CheckSmallPacks(request);
        var (images, training) = FolderReport.Open(request, withPixels);
        if (images is TensorRows tensors)
        {
            return preview is null
                ? DescribeTensors(trial, tensors, training, withPixels)
                : throw new DatasetException(
                    "--preview only draws images; to look at a batch of tensors, run 'divco shapes' with --examples FILE"
                );
        }

        WritePreview(preview, images, trial);
        CheckBatch(trial, training);
        var (test, missing) = InspectTestImages(trial, training, needsTest, withPixels);
        var text = new FolderReportText(trial);
        var changes = new ImageChanges(request, training);
        var labels = new LabelReport(trial.Dataset, training, images as LabelledImages);
        string[] warnings =
        [
            .. FolderReportText
                .FindWarnings(training)
                .Concat(labels.FindWarnings())
                .Concat(changes.FindWarnings())
                .Append(images.Warning)
                .OfType<string>(),
        ];
        return new ImageReport(
            JsonOutput.ToJson(
                new
                {
                    path = trial.Dataset.Path,
                    training,
                    test,
                    missing,
                    changes = changes.Describe().ToList(),
                    warnings,
                    preview,
                }
            ),
            [
                .. text.Lines("to train on", training, Split.Train),
                .. labels.Describe().Select(line => $"  {line}"),
                .. warnings.Select(warning => $"warning: {warning}"),
                .. test is null ? [] : text.Lines("to compare with", test, Split.Test),
                .. missing is null ? (string[])[] : [missing],
            ],
            warnings
        );
    }

    private static ImageReport DescribeTensors(TrialSpec trial, TensorRows rows, FolderReport training, bool withPixels)
    {
        CheckBatch(trial, training);
        var (test, missing) = InspectTestImages(trial, training, isNeeded: false, withPixels);
        var tensors = BatchSource.For(rows).Fields;
        var json = JsonOutput.ToJson(
            new
            {
                path = trial.Dataset.Path,
                tensors,
                training,
                test,
                missing,
            }
        );
        var heldOut = missing ?? $"{CountText.Format(training.HeldBack, "row")} held out for testing";
        return new(json, [.. rows.Describe(), heldOut], Warnings: []);
    }

    /// <summary>
    /// Checks the images held back for testing. Also returns a message for the user, for example about metrics that can't be computed. Null if there
    /// is nothing to report.
    /// </summary>
    private static (FolderReport? Test, string? Missing) InspectTestImages(
        TrialSpec trial,
        FolderReport training,
        bool isNeeded,
        bool withPixels
    )
    {
        if (trial.HasStep)
        {
            return training.HeldBack > 0
                ? (FolderReport.Open(CreateRequest(trial, Split.Test), withPixels).Report, null)
                : (null, "no rows are held out for testing");
        }

        if (trial.Evaluation is null)
        {
            // A training reads the test images only at its first checkpoint.
            if (withPixels && training.HeldBack > 0)
            {
                FolderReport.Open(CreateRequest(trial, Split.Test), withPixels);
            }

            return (
                null,
                training.HeldBack > 0
                    ? $"{training.HeldBack} more {CountText.Verb(training.HeldBack, "is", "are")} held back for testing; for more metrics than {MetricNames.ImageDistance}, add evaluation: {{}} to trial"
                    : null
            );
        }

        try
        {
            var test = FolderReport.Open(CreateRequest(trial, Split.Test), withPixels).Report;
            var images = trial.Task == "unpaired" ? test.Folders.Min(folder => folder.Value) : test.Count;
            var leftOut = MetricNames.Evaluated.Where(metric => images < EvaluationSettings.MinTestImages(metric));
            List<string> warnings = [];
            if (leftOut.Any())
            {
                warnings.Add(
                    $"warning: {CountText.Format(images, "image")} {CountText.Verb(images, "is", "are")} too few for these metrics, which are left out: {string.Join(", ", leftOut)}"
                );
            }

            var untested = training.Names.Except(test.Names).ToList();
            if (trial.Task == "class_conditional" && untested.Count > 0)
            {
                warnings.Add($"warning: there are no test images of {string.Join(", ", untested)}");
            }

            return (test, warnings.Count > 0 ? string.Join('\n', warnings) : null);
        }
        catch (DatasetException e) when (e.IsWithoutTestImages && !isNeeded)
        {
            return (null, $"warning: checkpoints are not evaluated: {e.Message}");
        }
    }

    private static void WritePreview(string? path, Dataset images, TrialSpec trial)
    {
        try
        {
            if (path is not null)
            {
                File.WriteAllBytes(path, DatasetPicture.EncodePng(images, trial.Seed));
            }
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            throw new IOException($"{path} cannot be written: {e.Message}", e);
        }
    }

    /// <summary>Checks that there are enough images for a step. Without this check, the trial would fail only after it has started.</summary>
    private static void CheckBatch(TrialSpec trial, FolderReport training)
    {
        var images = trial.Task switch
        {
            Tasks.Unpaired when !trial.HasStep => training.Folders.Min(folder => folder.Value),
            Tasks.Unpaired or Tasks.Tensors => training.Folders.Max(folder => folder.Value),
            _ => training.Count,
        };
        var batches = Tasks.ImagesPerCondition(trial);
        var needed = batches * trial.BatchSize;
        if (needed > images)
        {
            throw new DatasetException(
                $"trial.batch_size: {trial.BatchSize} needs {needed} {(trial.HasStep ? "rows" : "images")} for each step, but {trial.Dataset.Path} has {images}; use at most {images / batches}"
            );
        }
    }

    private static DatasetRequest CreateRequest(TrialSpec trial, Split split) =>
        DatasetRequest.For(trial, split, Environment.GetEnvironmentVariable(DatasetCatalog.DataRootVariable));
}
