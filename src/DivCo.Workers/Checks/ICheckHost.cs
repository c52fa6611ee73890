using DivCo.Api.V1;
using DivCo.Children;
using DivCo.Sweeps.Settings;

namespace DivCo.Workers;

/// <summary>The command that has a sweep checked. It knows the user's code, devices and terminal.</summary>
public interface ICheckHost
{
    /// <summary>
    /// True to check the metrics again, and to show what a child prints. Otherwise the output only appears after an error,
    /// because the training will print it again.
    /// </summary>
    bool IsThorough { get; }

    /// <summary>True if a server of this command will train the sweep. Its first trial then continues in the check's child.</summary>
    bool KeepsChild { get; }

    /// <inheritdoc cref="ChildHost.Instructions"/>
    string? Instructions { get; }

    /// <summary>The results folder, which knows the GPUs of other runs. Null for the usual one.</summary>
    string? Results { get; }

    /// <summary>The time after which a server counts a step as hung.</summary>
    double StallMinutes { get; }

    /// <summary>Returns the path of a trusted bundle, or of weights on this machine.</summary>
    /// <param name="value">A value of one of the <see cref="UploadFields"/>.</param>
    string LocateTrusted(string value);

    /// <summary>Returns the settings that a new sweep will give its trial 0.</summary>
    TrialSpec PredictFirst(SweepSpec complete);

    /// <summary>Returns the devices that the user has chosen.</summary>
    Task<IReadOnlyList<DeviceSlot>> FindDevicesAsync(TrialRuntime runtime);

    /// <summary>Runs a check on the least used device.</summary>
    /// <param name="check">Gets the GPU, or null for the CPU, and a token that is cancelled if that GPU hangs.</param>
    Task<T> RunOnDeviceAsync<T>(
        IReadOnlyList<DeviceSlot> devices,
        TrialRuntime runtime,
        Func<Gpu?, CancellationToken, T> check
    );

    void WriteNotice(string line);

    void WriteWarning(string warning);
}
