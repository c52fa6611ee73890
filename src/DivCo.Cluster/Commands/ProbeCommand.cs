using System.CommandLine;
using System.Text.Json;
using DivCo.Cluster.Options;
using DivCo.Cluster.Trials;
using DivCo.Protocol;
using DivCo.Training.Torch;

namespace DivCo.Cluster.Commands;

/// <summary>
/// The command <c>divco-server probe</c>: finds kernels that don't always compute the same result from the same input on this machine. The
/// command needs no cluster.
/// </summary>
internal static class ProbeCommand
{
    private const int MaxRows = 4096;
    private const int MaxRepetitions = 1000;

    private static readonly Option<string> _devices = new("--devices")
    {
        DefaultValueFactory = _ => "cpu:2",
        Description = "Devices that compute at the same time, such as cpu:2 or cuda:0,0",
    };
    private static readonly Option<int> _imageSize = CreateNumberOption(
        "--image-size",
        32,
        "Image width and height in pixels"
    );
    private static readonly Option<int> _channels = CreateNumberOption("--channels", 1, "Channels of the images");
    private static readonly Option<int> _width = CreateNumberOption("--width", 16, "Feature maps of the largest layer");
    private static readonly Option<int> _features = CreateNumberOption("--feature-dim", 128, "Features per image");
    private static readonly Option<int> _rows = CreateNumberOption("--rows", 16, "Images per call");
    private static readonly Option<int> _repetitions = CreateNumberOption(
        "--repetitions",
        2,
        "Repetitions per kernel and device"
    );

    public static Command Create()
    {
        var command = new Command(
            "probe",
            "Find kernels that do not always compute the same bits on this machine; prints one JSON object."
        )
        {
            _devices,
            _imageSize,
            _channels,
            _width,
            _features,
            _rows,
            _repetitions,
        };
        command.SetAction(Run);
        return command;
    }

    private static int Run(ParseResult parsed)
    {
        var (devices, errors) = DevicesOf(parsed.GetRequiredValue(_devices));
        errors.AddRange(FindErrors(parsed));
        if (errors.Count > 0)
        {
            errors.ForEach(error => Console.Error.WriteLine($"divco-server: {error}"));
            return 2;
        }

        var shape = new ProbeShape(
            parsed.GetRequiredValue(_imageSize),
            parsed.GetRequiredValue(_channels),
            parsed.GetRequiredValue(_width),
            parsed.GetRequiredValue(_features),
            parsed.GetRequiredValue(_rows)
        );
        Console.Out.WriteLine(
            ToJson(
                KernelProbe.Run(
                    shape,
                    LocalDevices.PlaceOf(devices[0]),
                    devices.Count,
                    parsed.GetRequiredValue(_repetitions),
                    CancellationToken.None
                )
            )
        );
        return 0;
    }

    internal static string ToJson(ProbeResult result) =>
        JsonSerializer.Serialize(
            new
            {
                hardware_class = result.HardwareClass,
                devices = result.Devices,
                repetitions = result.Repetitions,
                kernels = result.Kernels.Select(finding => new
                {
                    name = finding.Kernel,
                    deterministic = finding.IsDeterministic,
                    differs = finding.Differs.Select(condition => condition.ToString().ToLowerInvariant()),
                }),
            }
        );

    /// <summary>Returns the devices on which the kernels run at the same time. The test assumes that all GPUs are like the first one.</summary>
    private static (IReadOnlyList<DeviceSlot> Devices, List<string> Errors) DevicesOf(string typed)
    {
        var (devices, _, error) = DeviceChoice.Parse(typed) is { } choice
            ? DeviceSlot.FindOnThisMachine(choice)
            : FoundDevices.None(DeviceChoice.Allowed);
        return (
            devices,
            error is null && devices.Count > 0 ? [] : [$"--devices {typed}: {error ?? "at least one device is needed"}"]
        );
    }

    private static List<string> FindErrors(ParseResult parsed)
    {
        var errors = new List<string>();
        var size = parsed.GetRequiredValue(_imageSize);
        if (size is < 8 or > 256 || !int.IsPow2(size))
        {
            errors.Add($"--image-size {size}: must be 8, 16, 32, 64, 128 or 256");
        }

        Within(_channels, 16);
        Within(_width, 1024);
        Within(_features, 4096);
        Within(_rows, MaxRows);
        Within(_repetitions, MaxRepetitions);
        return errors;

        void Within(Option<int> option, int max)
        {
            var value = parsed.GetRequiredValue(option);
            if (value < 1 || value > max)
            {
                errors.Add($"{option.Name} {value}: must be from 1 to {max}");
            }
        }
    }

    private static Option<int> CreateNumberOption(string name, int value, string purpose) =>
        new(name) { DefaultValueFactory = _ => value, Description = purpose };
}
