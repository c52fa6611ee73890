using System.Globalization;
using DivCo.Formats;

namespace DivCo.Cluster.Options;

/// <summary>
/// The behaviour of simulated devices. A cluster has either simulated or real devices, never both. The records and results of a simulated cluster are
/// in separate folders, so that they never mix with real ones, even after a restart.
/// </summary>
/// <param name="Step">Duration of a step.</param>
internal sealed record Simulation(TimeSpan Step)
{
    /// <summary>Hardware class and model of simulated devices, as shown to users.</summary>
    public const string Name = "simulated";

    /// <summary>Returns the folder that a simulated cluster uses instead of <paramref name="folder"/>.</summary>
    public static string FolderIn(string folder) => folder == "" ? "" : new ResultsLayout(folder).Simulated.Root;

    /// <summary>Reads the simulation settings. If the devices are real, returns null, and adds an error if there is a simulation setting.</summary>
    public static Simulation? Read(ServerConfiguration configuration)
    {
        var settings = configuration.Settings;
        if (DeviceChoice.ParseForServer(settings.Devices) is not { IsSimulated: true })
        {
            configuration.RefuseGiven("requires simulated devices, such as --devices sim:16", nameof(settings.SimStep));
            return null;
        }

        var step = Milliseconds(settings.SimStep ?? "1ms");
        if (step is null)
        {
            configuration.AddError(nameof(settings.SimStep), "must be from 0.01ms to 600s, such as 1ms or 2.5s");
        }

        return new Simulation(TimeSpan.FromMilliseconds(step ?? 1));
    }

    private static double? Milliseconds(string text)
    {
        var (digits, scale) = text switch
        {
            [.. var number, 'm', 's'] => (number, 1),
            [.. var number, 's'] => (number, 1000),
            _ => ("", 0),
        };
        return
            double.TryParse(digits, NumberStyles.AllowDecimalPoint, CultureInfo.InvariantCulture, out var value)
            && value * scale is >= 0.01 and <= 600_000
            ? value * scale
            : null;
    }
}
