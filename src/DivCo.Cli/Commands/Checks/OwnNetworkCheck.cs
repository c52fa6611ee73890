using DivCo.Cli.Spec;
using DivCo.Images;
using DivCo.Platform;
using DivCo.Sweeps.Settings;
using DivCo.Tasks.Gan;

namespace DivCo.Cli.Commands;

/// <summary>Runs the <see cref="NetworkCheck"/> on a sweep file that has own networks, and no other errors.</summary>
internal static class OwnNetworkCheck
{
    /// <summary>Returns the file with the hash of its assembly, or with an error.</summary>
    /// <param name="isForCluster">True to leave that to the cluster, unless this command has a folder of networks too.</param>
    public static SweepFile Resolve(SweepFile file, bool isForCluster = false)
    {
        if (!IsDue(file) || (isForCluster && !NetworkFolder.IsNamed))
        {
            return file;
        }

        try
        {
            var resolved = NetworkCheck.Resolve(file.Resolved);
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

    /// <summary>Returns the file with the error that calling its networks has shown.</summary>
    public static SweepFile Probe(SweepFile file)
    {
        try
        {
            if (IsDue(file))
            {
                NetworkCheck.Probe(
                    file.Resolved,
                    Environment.GetEnvironmentVariable(KnownDataset.RootVariable),
                    config => config
                );
            }

            return file;
        }
        catch (TrainingConfigException e)
        {
            return file.With([e.ToViolation()], []);
        }
        catch (Exception e) when (e is DatasetException or TorchUnusableException)
        {
            return file.With([], [new("trial.model", "your networks can't be tried on this machine")]);
        }
    }

    private static bool IsDue(SweepFile file) => file.Errors.Count == 0 && OwnNetworkFields.AreSet(file.Spec);
}
