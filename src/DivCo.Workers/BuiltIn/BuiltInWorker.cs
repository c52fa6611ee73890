using DivCo.Children;
using DivCo.Images;
using DivCo.Sweeps.Settings;
using DivCo.Tasks.Evaluation;

namespace DivCo.Workers;

/// <summary>A worker of a built-in task's trial on a server.</summary>
public sealed class BuiltInWorker
{
    public required LibtorchDevice Device { get; init; }

    public required WorkerImages Images { get; init; }

    /// <summary>A text that only the trials of this sweep have. They share what they have measured on the real images.</summary>
    public required string SweepKey { get; init; }

    /// <summary>Gets each line that the trial's own metrics print.</summary>
    public required Action<string> Printed { get; init; }

    /// <summary>The metrics and networks for features that have lacked nothing on this device, so that later trials start sooner.</summary>
    public required ISet<(string Python, ModuleFile Module)> TestedModules { get; init; }

    /// <summary>Throws if this machine lacks something for the trial's metrics or networks for features. Any worker may become rank 0, which runs all of them.</summary>
    internal void CheckModules(TrainingConfig config, Dataset dataset, CancellationToken cancel)
    {
        var host = new ChildHost(HardwareClass: "");
        var modules = ModuleTest.ListModules(config, Images.Evaluation?.Settings);
        foreach (var (path, module) in modules.Where(one => !TestedModules.Contains((host.Python, one.Module))))
        {
            if (ModuleTest.FindLack(path, module, config, dataset, host, cancel) is { } lack)
            {
                throw ChildException.Missing(lack);
            }

            TestedModules.Add((host.Python, module));
        }
    }
}
