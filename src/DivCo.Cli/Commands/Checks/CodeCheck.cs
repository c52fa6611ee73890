using DivCo.Api.V1;
using DivCo.Cli.Connection;
using DivCo.Cli.LocalCluster;
using DivCo.Cli.Options;
using DivCo.Cli.Output;
using DivCo.Cli.Spec;
using DivCo.Cluster.Sweeps;
using DivCo.Formats;
using DivCo.Platform;
using DivCo.Sweeps.Settings;
using DivCo.Workers;

namespace DivCo.Cli.Commands;

/// <summary>Lets a sweep's half check its code. <c>divco validate</c> and <c>run</c> use this class, so they accept the same code.</summary>
internal sealed class CodeCheck(Terminal terminal, CancellationToken cancel) : ICheckHost
{
    /// <summary>The code runs on one of these devices.</summary>
    public DeviceChoice Devices { get; init; } = DeviceChoice.All;

    public bool IsThorough { get; init; }

    public bool KeepsChild { get; init; }

    public string? Instructions { get; init; } = CpuInstructions.Wanted;

    public string? Results { get; init; }

    double ICheckHost.StallMinutes => ServerCommand.Configure([]).Settings.StallMinutes;

    /// <inheritdoc cref="TrainingHalf.CheckAsync"/>
    /// <returns>The sweep file with the results. One that has errors stays as it is.</returns>
    public async Task<SweepFile> RunAsync(SweepFile file) =>
        file.Errors.Count > 0
            ? file
            : file.With(await TrainingHalf.Of(file.Spec).CheckAsync(file.BeginCheck(), this, cancel));

    /// <inheritdoc cref="TrainingHalf.ObserveAsync"/>
    /// <inheritdoc cref="RunAsync" path="/returns"/>
    public async Task<SweepFile> ObserveAsync(SweepFile file) =>
        file.Errors.Count > 0
            ? file
            : file.With(await TrainingHalf.Of(file.Spec).ObserveAsync(file.BeginCheck(), this, cancel));

    string ICheckHost.LocateTrusted(string value) => BundleStore.LocateTrusted(value);

    TrialSpec ICheckHost.PredictFirst(SweepSpec complete) => TrialSearch.PredictFirst(complete);

    async Task<IReadOnlyList<DeviceSlot>> ICheckHost.FindDevicesAsync(TrialRuntime runtime) =>
        (await LocalMachine.FindAsync(Devices, cancel, runtime)).Devices;

    Task<T> ICheckHost.RunOnDeviceAsync<T>(
        IReadOnlyList<DeviceSlot> devices,
        TrialRuntime runtime,
        Func<Gpu?, CancellationToken, T> check
    ) => new CheckDevice(Results, runtime, terminal, cancel).RunAsync(devices, check);

    void ICheckHost.WriteNotice(string line) => terminal.WriteNotice(line);

    void ICheckHost.WriteWarning(string warning) => terminal.Write(new Message(MessageKind.Warning, warning));
}
