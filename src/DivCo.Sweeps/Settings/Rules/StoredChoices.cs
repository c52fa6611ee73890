using DivCo.Api.V1;

namespace DivCo.Sweeps.Settings;

/// <summary>The settings that divco has chosen or found when a sweep began. A changed spec that leaves them out keeps them.</summary>
public static class StoredChoices
{
    /// <summary>Returns a copy of a spec for an extension, with the stored sweep's choices.</summary>
    /// <param name="asked">A spec without its defaults.</param>
    public static SweepSpec Keep(SweepSpec asked, SweepSpec stored)
    {
        var spec = OwnNetworkFields.KeepAssembly(OpenFields.FillStored(asked, stored), stored);
        spec.Trial ??= new();
        spec.Trial.Loader ??= stored.Trial.Loader;
        if (!new FieldValues(spec).IsSet(CheckpointSteps.Path) && stored.Trial.Checkpoint is { HasEvery: true } kept)
        {
            spec.Trial.Checkpoint ??= new();
            spec.Trial.Checkpoint.Every = kept.Every;
        }

        return spec;
    }

    /// <summary>Returns a copy of a spec with the steps or the epochs of a request, instead of its own.</summary>
    public static SweepSpec WithLength(SweepSpec stored, ExtendRequest request)
    {
        var spec = stored.Clone();
        spec.Trial ??= new();
        spec.Trial.ClearSteps();
        spec.Trial.ClearEpochs();
        if (request.HasSteps)
        {
            spec.Trial.Steps = request.Steps;
        }

        if (request.HasEpochs)
        {
            spec.Trial.Epochs = request.Epochs;
        }

        return spec;
    }
}
