using System.CommandLine;
using System.Globalization;
using DivCo.Cli.Options;
using DivCo.Formats;

namespace DivCo.Cli.Verification;

internal static class VerifyArguments
{
    public const int MinSteps = 3;

    private const int MaxSteps = 1000;
    private const int MaxWorkers = 256;
    private const int MaxCounts = 16;
    private const string AllowedWorkers =
        "must be up to 16 different whole numbers from 1 to 256, separated by commas, such as 1,2,3";

    public static readonly Option<int[]?> Workers = Counts(
        "--workers",
        "Worker counts to compare, such as 1,2,3 (default: 1,2,3,5, limited by the number of shards)"
    );

    public static readonly Option<int> Steps = Arguments.Count("--steps", "Steps of each run", MaxSteps, 6, MinSteps);

    public static readonly Option<bool> Kill = new("--kill")
    {
        Description = "Add a run in which a server process is killed (kill -9)",
    };
    public static readonly Option<int> Processes = Arguments.Count(
        "--processes",
        "Server processes per run, at most one per worker",
        64,
        2
    );

    public static readonly Option<DeviceChoice?> Devices = new("--devices")
    {
        Description =
            "Devices that the workers use in turn, such as cpu:1, cuda:all or cuda:0,1 (default: all GPUs, or CPU threads if there are none)",
        HelpName = "devices",
        CustomParser = Arguments.Devices.CustomParser,
    };

    public static readonly Option<string?> Results = new("--results")
    {
        Description = "Folder for checkpoints and logs (default: a temporary one, deleted at the end)",
        HelpName = "folder",
    };

    public static Option<int[]?> Counts(string name, string description) =>
        new(name)
        {
            Description = description,
            HelpName = "counts",
            CustomParser = result =>
            {
                var words = result.Tokens.Single().Value.Split(',');
                var counts = words
                    .Select(word =>
                        int.TryParse(word, NumberStyles.None, CultureInfo.InvariantCulture, out var count) ? count : 0
                    )
                    .ToArray();
                if (
                    counts.All(count => count is >= 1 and <= MaxWorkers)
                    && counts.Length <= MaxCounts
                    && counts.Distinct().Count() == counts.Length
                )
                {
                    return counts;
                }

                result.AddError($"{name} {result.Tokens.Single().Value}: {AllowedWorkers}");
                return null;
            },
        };
}
