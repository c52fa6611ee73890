using System.Text.Json.Nodes;
using DivCo.Api.V1;
using DivCo.Cli.Output;
using DivCo.Formats;
using DivCo.Images;
using DivCo.Images.Folders;
using DivCo.Sweeps.Settings;
using DivCo.Workers;

namespace DivCo.Cli.Commands;

/// <summary>The report on a folder of images: the numbers of rows, each tensor's type and values, the files that are left out, and warnings.</summary>
internal sealed record DataReport(JsonNode Json, IReadOnlyList<string> Lines, IReadOnlyList<string> Warnings)
{
    /// <summary>The lines about files that aren't used. Even a brief output has them.</summary>
    private IReadOnlyList<string> LeftOut { get; init; } = [];

    /// <summary>Reads a trial's folder, in the same way as for training. Null for a data set with a name, because there is nothing to describe.</summary>
    /// <param name="needsTest">True if test images are required, because the metrics that compare trials need them.</param>
    /// <param name="preview">PNG file to write with the first images, as training sees them. Null for no picture.</param>
    /// <param name="withDetails">True to also say how training changes the images.</param>
    /// <exception cref="DatasetException">The trial can't train on these images.</exception>
    public static DataReport? Create(TrialSpec trial, bool needsTest, string? preview, bool withDetails)
    {
        var request = CreateRequest(trial, Split.Train);
        if (trial.Dataset.Name != KnownDataset.ImageFolder)
        {
            WritePreview(preview, BuiltInHalf.OpenImages(request), trial);
            return null;
        }

        var (images, training) = FolderReport.Open(request);
        WritePreview(preview, images, trial);
        CheckBatch(trial, training);
        var (heldOut, test, missing) = InspectTestImages(trial, training, needsTest);
        var survey = new ImageSurvey(images, heldOut);
        var text = new FolderReportText(trial);
        var changes = new ImageChanges(request, training);
        var labels = new LabelReport(trial.Dataset, training, images as LabelledImages);
        string[] warnings =
        [
            .. FolderReportText
                .FindWarnings(training, request.HasPatches)
                .Concat(labels.FindWarnings())
                .Concat(changes.FindWarnings())
                .Concat(survey.FindWarnings())
                .Append(WarnOfTrainingImages(training.HeldBack, request.HoldsOut))
                .Append(DescribeCopies(training.Copies))
                .Append(survey.FindLongRows())
                .Append(images.Warning)
                .OfType<string>(),
        ];
        var ofTraining = text.Lines("to train on", training, Split.Train, withDetails).ToList();
        return new DataReport(
            JsonOutput.ToJson(
                new
                {
                    path = trial.Dataset.Path,
                    training,
                    test,
                    missing,
                    survey = survey.Facts,
                    changes = changes.Describe().ToList(),
                    warnings,
                    preview,
                }
            ),
            [
                ofTraining[0],
                .. survey.Tensors.Select(tensor => $"  {tensor}"),
                .. ofTraining.Skip(1),
                .. labels.Describe().Select(line => $"  {line}"),
                .. test is null ? [] : text.Lines("to compare with", test, Split.Test, withDetails),
                .. missing is null ? (string[])[] : [missing],
            ],
            warnings
        )
        {
            LeftOut = [.. new[] { training, test }.OfType<FolderReport>().SelectMany(FolderReportText.DescribeSkipped)],
        };
    }

    /// <summary>Prints the report, unless a command's JSON result has it. Python gets it as messages in any case.</summary>
    public void Write(Terminal terminal)
    {
        if (terminal.IsBrief)
        {
            foreach (var warning in LeftOut.Select(line => line.Trim()).Concat(Warnings))
            {
                terminal.Write(new Message(MessageKind.Warning, warning));
            }
        }
        else if (terminal.MessageFormat == OutputFormat.Json)
        {
            terminal.WriteNotice(string.Join('\n', Lines));
            Warnings.ToList().ForEach(warning => terminal.Write(new Message(MessageKind.Warning, warning)));
        }
        else if (!terminal.Json)
        {
            terminal.Out.WriteLine(string.Join('\n', Lines.Concat(Warnings.Select(warning => $"warning: {warning}"))));
        }
    }

    /// <summary>Returns a warning if metrics use training images. Null if the validation set is large enough.</summary>
    private static string? WarnOfTrainingImages(int validationImages, bool holdsOut) =>
        validationImages switch
        {
            0 when holdsOut =>
                $"there is no validation set, because setting a tenth aside would give fewer than {HeldOutShare.LeastImages} images. "
                    + "So the metrics and the pictures use training images, and can't show overfitting",
            0 =>
                "there is no validation set, so the metrics and the pictures use training images, and can't show overfitting; "
                    + "to set a tenth of the images aside, use dataset.validation: 0.1",
            < HeldOutShare.LeastImages =>
                $"the validation set has only {CountText.Format(validationImages, "image")}, so {MetricNames.ImageDistance} uses training images; "
                    + $"it needs {HeldOutShare.LeastImages}",
            _ => null,
        };

    private static string? DescribeCopies(IReadOnlyList<string> copies) =>
        copies.Count == 0
            ? null
            : $"the training leaves out {CountText.Format(copies.Count, "image")} that the validation set has too: {CountText.List([.. copies], most: 3)}";

    private static TestImages InspectTestImages(TrialSpec trial, FolderReport training, bool isNeeded)
    {
        if (trial.Evaluation is null)
        {
            return training.HeldBack > 0 ? InspectUnevaluated(trial, training.HeldBack) : new(null, null, null);
        }

        try
        {
            var (rows, test) = FolderReport.Open(CreateRequest(trial, Split.Test));
            var images = trial.Task == "unpaired" ? test.Folders.Min(folder => folder.Value) : test.Count;
            var leftOut = ImageSurvey.ListUnmeasurable(images);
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
                warnings.Add($"warning: there are no validation images of {CountText.List(untested)}");
            }

            return new(rows, test, warnings.Count > 0 ? string.Join('\n', warnings) : null);
        }
        catch (DatasetException e) when (e.IsWithoutTestImages && !isNeeded)
        {
            return new(Rows: null, Report: null, $"warning: checkpoints are not evaluated: {e.Message}");
        }
    }

    /// <summary>Checks the test images of a built-in task that only needs them for its pictures and its default metric.</summary>
    private static TestImages InspectUnevaluated(TrialSpec trial, int count)
    {
        var (rows, report) = FolderReport.Open(CreateRequest(trial, Split.Test));
        var held =
            $"{count} more {CountText.Verb(count, "is", "are")} in the validation set; for more metrics than {MetricNames.ImageDistance}, add evaluation: {{}} to trial";
        return new(rows, Report: null, string.Join('\n', FolderReportText.DescribeSkipped(report).Prepend(held)));
    }

    private static void WritePreview(string? path, Dataset images, TrialSpec trial)
    {
        try
        {
            if (path is not null)
            {
                File.WriteAllBytes(path, ImageSurvey.DrawPreview(images, trial.Seed));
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
        var images = trial.Task == TaskKinds.Unpaired ? training.Folders.Min(folder => folder.Value) : training.Count;
        var batches = TrainingWay.Of(trial).CountImagesPerCondition(trial);
        var needed = batches * trial.BatchSize;
        if (needed > images)
        {
            throw new DatasetException(
                $"trial.batch_size: {trial.BatchSize} needs {needed} images for each step, but {trial.Dataset.Path} has {images}; use at most {images / batches}"
            );
        }
    }

    private static DatasetRequest CreateRequest(TrialSpec trial, Split split) =>
        DatasetRequest.For(trial, split, Environment.GetEnvironmentVariable(KnownDataset.RootVariable));

    /// <param name="Rows">Null if there are no test images.</param>
    /// <param name="Report">Null if they need no description.</param>
    /// <param name="Missing">A message for the user, for example about metrics that can't be computed. Null if there is nothing to say.</param>
    private sealed record TestImages(Dataset? Rows, FolderReport? Report, string? Missing);
}
