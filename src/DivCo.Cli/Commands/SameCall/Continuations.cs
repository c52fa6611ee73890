using DivCo.Cli.Connection;
using DivCo.Protocol;
using DivCo.Protocol.V1;

namespace DivCo.Cli.Commands;

/// <summary>The sweeps of one experiment. Each change gives it a new sweep, such as <c>photos-2</c>, so that no result is overwritten.</summary>
internal static class Continuations
{
    /// <summary>Returns the sweep with an id, and those that continue it.</summary>
    public static async Task<List<Sweep>> ListAsync(ClusterConnection sweeps, IEnumerable<Sweep> all, string id)
    {
        List<Sweep> found = [];
        foreach (var sweep in all)
        {
            var mayContinue = SweepId.AreNumberedAlike(id, sweep.Id);
            if (
                sweep.Id == id
                || (mayContinue && (await RecordedSweep.ReadCallAsync(sweeps, sweep.Id)).Ancestors.Contains(id))
            )
            {
                found.Add(sweep);
            }
        }

        return found;
    }
}
