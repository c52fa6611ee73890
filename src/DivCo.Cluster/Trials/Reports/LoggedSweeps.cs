using System.Collections.Concurrent;
using DivCo.Formats;

namespace DivCo.Cluster.Trials;

/// <summary>The sweeps whose trials this process leads or trains. A message only names its trial, so the log looks up the claim here.</summary>
internal sealed class LoggedSweeps
{
    private readonly ConcurrentDictionary<string, SweepClaim> _claims = [];

    /// <summary>Notes the claim with which this process works on a sweep. Does nothing for null.</summary>
    public void Add(SweepClaim? claim)
    {
        if (claim is not null)
        {
            _claims[claim.Folder.Id] = claim;
        }
    }

    /// <summary>Returns the claim with which this process works on a sweep. Null if it has none.</summary>
    public SweepClaim? FindClaim(string sweep) => _claims.GetValueOrDefault(sweep);
}
