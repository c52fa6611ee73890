using DivCo.Api.V1;
using DivCo.Children;
using DivCo.Cluster.Options;
using DivCo.Formats;
using DivCo.Sweeps.Settings;
using DivCo.Workers;

namespace DivCo.Cluster.Trials;

/// <summary>The settings of a worker's trial, with the present places of its files. The server may run all their code.</summary>
internal sealed record TrustedTrial(TrialSpec Spec, TrainingConfig Config)
{
    /// <exception cref="ChildException">This server doesn't allow the trial's code, or doesn't trust it.</exception>
    public static TrustedTrial Read(WorkerTicket ticket, ServerOptions options)
    {
        var sweep = TrialId.Parse(ticket.TrialId).Sweep;
        var trial = SweepCall.Locate(options.GetSweepFolder(sweep), ticket.Trial);
        if (options.CheckCode(new() { Trial = trial }) is [var refusal, ..])
        {
            throw ChildException.Missing($"{refusal}");
        }

        var code = CodeInput.List(new() { Trial = trial, Resources = ticket.Resources });
        if (options.Trust.FindRefusal(code) is { } distrust)
        {
            throw ChildException.Missing(distrust);
        }

        return new(trial, TrainingConfig.Parse(trial).LocateFiles(value => options.LocateUpload(sweep, value)));
    }
}
