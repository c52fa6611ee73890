using DivCo.Engine.Checkpoints;
using DivCo.Formats;
using DivCo.Images;
using DivCo.Platform;
using DivCo.Tasks.Evaluation;
using DivCo.Tasks.Gan;
using DivCo.Tasks.Sampling;
using DivCo.Tasks.Torch;

namespace DivCo.Workers;

/// <summary>The work of <c>divco evaluate</c>, for the checkpoint of a built-in task or for a folder of images.</summary>
public sealed class OfflineEvaluation(EvaluationRequest request, Action<string> writeNotice)
{
    private readonly EvaluationSettings _settings = request.ToSettings();

    private bool HasOnlyEvaluatedMetrics => request.HasChosenMetrics && _settings.Metrics.All(MetricNames.IsEvaluated);

    /// <summary>Computes the metrics of a checkpoint.</summary>
    /// <exception cref="EvaluationException">A named metric doesn't exist.</exception>
    public EvaluationReport Run(TrainedGenerator generator)
    {
        var sizes = generator.Config.Model;
        var rows = sizes.CountRowsPerCall(Evaluator.Rows);
        var runner = generator.FitIntoMemory(
            (long)rows * sizes.ImageSize.Pixels,
            $"a batch of {CountText.Format(rows, "image")}"
        );
        writeNotice("reading the images of the data set");
        var images = generator.OpenDataset(Split.Train);
        var training = new DataRows(images);
        var test = OpenConditions(training, () => new(generator.OpenDataset(Split.Test)));
        using var model = generator.CreateModel(images);
        var sampler = new BuiltInSampler(model) { Printed = writeNotice };
        var result = Measure(sampler, model.Step, training, test, runner);
        return EvaluationReport.Create(request.IsReal ? "real images" : $"step {result.Step}", result);
    }

    /// <summary>Compares a folder of images with one of real images.</summary>
    public EvaluationReport Compare(string folder, string against, LibtorchDevice device, BatchRunner runner)
    {
        var images = new LooseImages(Path.GetFullPath(folder));
        var real = new LooseImages(Path.GetFullPath(against));
        if (real.ImageSize != images.ImageSize)
        {
            writeNotice(
                $"warning: the images of {against} are resized from {real.ImageSize} to {images.ImageSize} (height x width), the size of those in {folder}. "
                    + "Metrics are only comparable at one size; smaller images get better values"
            );
            real = new LooseImages(Path.GetFullPath(against), images.ImageSize);
        }

        // A thread has a batch of images, and up to three copies of it.
        var batch = 4L * Evaluator.Rows * images.ImageLength * sizeof(float);
        runner = runner with { Threads = (int)Math.Clamp(HostMemory.Bytes / 2 / batch, 1, runner.Threads) };
        var result = Evaluator.Compare(
            _settings,
            images,
            real,
            CacheFolder.Features,
            new DeviceFeatureSource(device.Compute),
            runner
        );
        return EvaluationReport.Create($"{folder} at {images.ImageSize} (height x width)", result);
    }

    /// <summary>Returns the rows that provide the conditions: the test rows, or the training rows if the user allows that.</summary>
    /// <exception cref="DatasetException">There are no test rows.</exception>
    private DataRows OpenConditions(DataRows training, Func<DataRows> openTest)
    {
        try
        {
            return openTest();
        }
        catch (DatasetException e) when (e.IsWithoutTestImages && _settings.Against == Split.Train)
        {
            writeNotice("there are no validation images, so the conditions are those of the training images");
            return training;
        }
        catch (DatasetException e) when (e.IsWithoutTestImages && !request.IsReal)
        {
            throw new DatasetException(
                $"{e.Message}\nto compare with the training images instead, add --against train",
                e
            );
        }
    }

    /// <summary>Computes the metrics, and warns of those that are left out.</summary>
    /// <param name="step">The checkpoint's number of completed steps.</param>
    /// <exception cref="EvaluationException">A named metric doesn't exist.</exception>
    private EvaluationResult Measure(Sampler sampler, int step, DataRows training, DataRows test, BatchRunner runner)
    {
        CheckNames();
        var evaluated = _settings with { Metrics = [.. _settings.Metrics.Intersect(MetricNames.Evaluated)] };
        var result =
            evaluated.Metrics.Count > 0
                ? Evaluate(evaluated, sampler, step, training, test, runner)
                : new EvaluationResult(request.IsReal ? null : step, Images: 0, Sets: []);
        if (HasOnlyEvaluatedMetrics)
        {
            return result;
        }

        var judge = new Judge(training, _settings.Against == Split.Test ? test : null, runner.Abort);
        var set = request.IsReal
            ? judge.JudgeReal(sampler, _settings.Seed)
            : judge.PrepareMetrics(sampler, _settings.Seed)();
        WarnOfLeftOut(set.LeftOut);
        if (set.BadRows.Count > 0)
        {
            writeNotice($"warning: {BadRowText.Describe(set.BadRows)}");
        }

        if (MetricWarnings.FindCopies(set.Metrics) is { } warning)
        {
            writeNotice($"warning: the generator {warning}");
        }

        return result with
        {
            Images = result.Sets.Count > 0 ? result.Images : set.Images,
            Sets = [.. result.Sets, set],
        };
    }

    private void CheckNames()
    {
        List<string> known = [.. MetricNames.Evaluated, .. Judge.DistanceMetrics];
        if (_settings.Metrics.Except(known).FirstOrDefault() is { } unknown)
        {
            throw new EvaluationException(
                $"metrics contains \"{unknown}\"; allowed: {string.Join(", ", known)}{NearestKey.Suggest(unknown, known)}"
            );
        }
    }

    private EvaluationResult Evaluate(
        EvaluationSettings evaluated,
        Sampler sampler,
        int step,
        DataRows training,
        DataRows test,
        BatchRunner runner
    )
    {
        using var evaluator = new Evaluator(evaluated, sampler, training, test, CacheFolder.Features);
        WarnOfLeftOut(evaluator.AnalyseRealImages(runner));
        if (!request.IsReal)
        {
            return evaluator.Evaluate(sampler, step, runner);
        }

        if (evaluator.CountRepeatedRealImages() is > 0 and var repeats)
        {
            writeNotice(
                $"warning: {repeats} of the {_settings.Samples} real images are repeats. This lowers recall and coverage, and recall can fall to 0. "
                    + "Use fewer --samples"
            );
        }

        return evaluator.EvaluateReal(sampler, runner);
    }

    private void WarnOfLeftOut(IReadOnlyDictionary<string, string> metrics)
    {
        foreach (var (metric, reason) in metrics)
        {
            writeNotice($"warning: {metric} is left out: it {reason}");
        }
    }
}
