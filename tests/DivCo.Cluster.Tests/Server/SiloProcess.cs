using System.Globalization;
using DivCo.Cluster.Devices;
using DivCo.Cluster.Server;
using DivCo.Cluster.Storage;
using Microsoft.Extensions.Hosting;
using Microsoft.Extensions.Logging;

namespace DivCo.Cluster.Tests.Server;

/// <summary>Silo process with the grains of these tests. It runs until its standard input is closed.</summary>
internal static class SiloProcess
{
    public const string Role = "--silo";

    /// <summary>Silos whose names start with this word have no devices.</summary>
    public const string Control = "control";

    /// <summary>
    /// Runs the silo. Arguments: storage, silo name, silo port, gateway port, product version, and optionally a folder of certificates.
    /// </summary>
    public static async Task<int> Run(string[] arguments)
    {
        using var host = Build(
            new StorageLocation(arguments[0]),
            arguments is [_, _, _, _, _, { } folder] ? TestCertificates.Load(folder) : null,
            new ClusteringOptions
            {
                SiloName = arguments[1],
                IsControl = arguments[1].StartsWith(Control, StringComparison.Ordinal),
                SiloPort = int.Parse(arguments[2], CultureInfo.InvariantCulture),
                GatewayPort = int.Parse(arguments[3], CultureInfo.InvariantCulture),
                Version = arguments[4],
            }
        );
        await host.StartAsync();
        Console.WriteLine("ready");
        await Console.In.ReadToEndAsync();
        await host.StopAsync();
        return 0;
    }

    private static IHost Build(StorageLocation storage, ServerCertificates? certificates, ClusteringOptions clustering)
    {
        var builder = Host.CreateApplicationBuilder();
        builder.Logging.ClearProviders().AddSimpleConsole(console => console.SingleLine = true);
        builder.Logging.AddConsole(console => console.LogToStandardErrorThreshold = LogLevel.Trace);
        builder.UseOrleans(silo =>
        {
            silo.AddClustering(clustering);
            storage.AddTo(silo);
            silo.Services.AddPlacementDirector<DevicePlacement, DevicePlacementDirector>();
            if (certificates is not null)
            {
                silo.UseTls(certificates);
            }
        });
        return builder.Build();
    }
}
