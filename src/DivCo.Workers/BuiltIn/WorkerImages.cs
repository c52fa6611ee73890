using DivCo.Api.V1;
using DivCo.Formats;
using DivCo.Images;
using DivCo.Sweeps.Settings;
using DivCo.Tasks.Evaluation;

namespace DivCo.Workers;

/// <summary>Reader of the training and test images of one worker's trial.</summary>
public sealed class WorkerImages(WorkerTicket ticket, ServerOptions options, ILogger log)
{
    private readonly DatasetRecord _data = new(
        options.GetSweepFolder(TrialId.Parse(ticket.TrialId).Sweep),
        options.DataRoot,
        ticket.GetClaim(options)
    );

    private Lazy<Dataset?>? _heldOut;

    /// <inheritdoc cref="QuorumReport.Reading"/>
    public string? Reading { get; private set; } = "";

    /// <summary>Null if the trial isn't evaluated.</summary>
    public TrialEvaluation? Evaluation { get; private set; }

    /// <summary>Why the trial isn't evaluated, although its settings ask for that. Otherwise null.</summary>
    public string? NotEvaluated { get; private set; }

    /// <summary>Opens the training images and those of an evaluation, and returns the training images.</summary>
    public Dataset Open(TrialSpec trial, TrainingConfig config, CancellationToken cancel)
    {
        try
        {
            using var progress = new ReadingScope(text => Reading = text, TimeSpan.FromSeconds(2), cancel);
            var dataset = _data.Open(config, Split.Train);
            ReadEvaluation(trial, () => _data.Open(config, Split.Test));
            _heldOut = new(() => Evaluation?.Test ?? _data.OpenHeldOut(config), LazyThreadSafetyMode.PublicationOnly);
            if (dataset.Warning is { } warning)
            {
                log.LogWarning("{Trial} gets its images slowly: {Warning}", ticket.TrialId, warning);
            }

            if (dataset.Skipped is { Count: > 0 } skipped)
            {
                log.LogWarning(
                    "{Trial}: skipping {Count} unusable images: {Files}",
                    ticket.TrialId,
                    skipped.Count,
                    string.Join(", ", skipped)
                );
            }

            return dataset;
        }
        finally
        {
            Reading = null;
        }
    }

    /// <summary>Returns the test split, or null if there is none. The first call opens it, so that the first step doesn't wait for it.</summary>
    public Dataset? GetHeldOut(CancellationToken cancel)
    {
        using var reading = new ReadingScope(_ => { }, TimeSpan.FromSeconds(2), cancel);
        return _heldOut?.Value;
    }

    /// <summary>Reads the evaluation settings. If there are no test images, the trial trains without evaluation.</summary>
    private void ReadEvaluation(TrialSpec trial, Func<Dataset> openTest)
    {
        try
        {
            var sweep = TrialId.Parse(ticket.TrialId).Sweep;
            Evaluation = TrialEvaluation.Parse(trial, openTest, options.FeatureNets, value =>
                options.LocateUpload(sweep, value)
            );
        }
        catch (DatasetException e) when (e.IsWithoutTestImages)
        {
            NotEvaluated = e.Message;
            log.LogWarning("{Trial}: training without evaluation: {Reason}", ticket.TrialId, e.Message);
        }
    }
}
