using DivCo.Formats;
using DivCo.Sweeps.Settings;
using DivCo.Workers;

namespace DivCo.Cluster.Sweeps;

/// <summary>The servers' trust in the code, the arguments and the stored files of one sweep.</summary>
internal sealed class CodeTrust(SweepFolder folder, SweepRecord record, Trust trust)
{
    /// <summary>Trusts all that the sweep has now.</summary>
    public Task Grant()
    {
        var state = record.State;
        return Task.Run(() =>
            trust.Add([.. state.ListCodeInputs(SweepCall.Read(folder)), .. LoopHalf.ListStored(folder)])
        );
    }

    /// <summary>Returns why a sweep must not start. Its workers would refuse it too, but trial after trial would fail. Null if it may.</summary>
    /// <param name="call">The record of a call that isn't saved yet. Null to read the sweep's.</param>
    public async Task<string?> FindRefusal(CoordinatorState state, SweepCall? call = null)
    {
        if (record.Unavailable is not null || !UploadFields.ListCode(state.Spec!).Any())
        {
            return null;
        }

        try
        {
            return await Task.Run(() => trust.FindRefusal(state.ListCodeInputs(call ?? SweepCall.Read(folder))));
        }
        catch (IOException)
        {
            return null; // the workers report the file
        }
    }
}
