using DivCo.Cli.Spec;
using DivCo.Sweeps.Settings;
using DivCo.Workers;

namespace DivCo.Cli.Commands;

/// <summary>Finds the classes of a sweep file that has own networks, and no other errors.</summary>
internal static class OwnNetworkCheck
{
    /// <summary>Returns the file with the hash of its assembly, or with an error.</summary>
    /// <param name="isForCluster">True to leave that to the cluster, unless this command has a folder of networks too.</param>
    public static SweepFile Resolve(SweepFile file, bool isForCluster = false)
    {
        var isDue = file.Errors.Count == 0 && OwnNetworkFields.AreSet(file.Spec);
        if (!isDue || (isForCluster && !BuiltInHalf.HasNetworks))
        {
            return file;
        }

        try
        {
            var resolved = BuiltInHalf.ResolveNetworks(file.Resolved);
            var suggestions = new Dictionary<string, string>(file.Suggestions);
            if (file.Spec.Trial?.Model is not { HasAssembly: true })
            {
                suggestions[OwnNetworkFields.Assembly] = resolved.Given.Trial.Model.Assembly;
            }

            return file with
            {
                Resolved = resolved,
                Suggestions = suggestions,
            };
        }
        catch (TrainingConfigException e)
        {
            return file.With([e.ToViolation()], []);
        }
    }
}
