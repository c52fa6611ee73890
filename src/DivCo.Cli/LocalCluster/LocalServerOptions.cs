using DivCo.Formats;

namespace DivCo.Cli.LocalCluster;

/// <param name="Executable">For tests: the program to start. Null for divco itself.</param>
internal sealed record LocalServerOptions(string? Executable, string Name, ResultsFolder Folder, string Devices)
{
    public string LogFile => Folder.Log(Name);

    public string ReadyFile => Folder.Run.GetReadyFile(Name);

    /// <summary>Port of the API and the pages. 0 for any free port.</summary>
    public int ApiPort { get; init; }

    /// <summary>Port of the gradient exchange. 0 for any free port.</summary>
    public int ExchangePort { get; init; }

    /// <summary>The code that the server may run.</summary>
    public SweepCode Code { get; init; } = SweepCode.None;

    /// <summary>After this step, trials save a checkpoint and stop. Null to train to the end.</summary>
    public int? StopAfterStep { get; init; }

    /// <summary>For tests: the server kills itself once at this point (see DIVCO_FAULT_KILL). Null in production.</summary>
    public string? KillPoint { get; init; }

    /// <summary>Chooses the devices anew for each start. Null to keep <see cref="Devices"/>.</summary>
    public Func<DeviceChoice>? ChooseDevices { get; init; }

    public IReadOnlyList<string> ExtraArguments { get; init; } = [];
}
