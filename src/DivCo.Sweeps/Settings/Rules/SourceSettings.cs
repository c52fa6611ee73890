using DivCo.Api.V1;
using DivCo.Formats;
using Grpc.Core;

namespace DivCo.Sweeps.Settings;

/// <summary>The settings of the trial that <c>start_from</c> names.</summary>
/// <param name="Sweep">Its sweep, with the complete spec.</param>
public sealed record SourceSettings(Sweep Sweep, Trial Trial)
{
    /// <summary>The complete spec of the trial, with its drawn parameters.</summary>
    public TrialSpec Resolved => field ??= SweepDefaults.Resolve(Sweep.Spec, Trial.Parameters);

    /// <summary>Asks a cluster or a results folder for the trial at an address.</summary>
    /// <exception cref="RpcException">There is no such trial, or a call has failed.</exception>
    public static async Task<SourceSettings> FindAsync(ClusterApi sweeps, CheckpointAddress address)
    {
        var sweep = await sweeps.GetSweepAsync(address.Sweep);
        var trial = await sweeps.GetTrialAsync($"{address.ChooseTrial(sweep)}");
        return sweep.Spec?.Trial is not null
            ? new(sweep, trial)
            : throw new RpcException(new(StatusCode.NotFound, $"this version can't read the settings of {sweep.Id}"));
    }

    /// <summary>Finds the source of a spec. Null if it has none, or if it isn't found; a server then looks in its folder, and reports the error.</summary>
    /// <exception cref="RpcException">A call has failed.</exception>
    public static async Task<SourceSettings?> TryFindAsync(ClusterApi sweeps, SweepSpec given)
    {
        try
        {
            var address = CheckpointAddress.ParseStart(given.Trial?.StartFrom ?? "");
            return address is null ? null : await FindAsync(sweeps, address);
        }
        catch (RpcException e) when (e.StatusCode == StatusCode.NotFound)
        {
            return null;
        }
    }
}
