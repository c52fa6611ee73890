using System.CommandLine;
using System.Globalization;
using DivCo.Cli.Options;
using DivCo.Cli.Verification;
using DivCo.Formats;

namespace DivCo.Bench;

internal static class BenchOptions
{
    public const string Local = "local",
        Grpc = "grpc",
        Slow = "slow";

    private const long MinBytes = 4,
        MaxBytes = 1L << 30;

    public static readonly Option<int> Ranks = Arguments.Count("--ranks", "Number of ranks", 64, 2);
    public static readonly Option<long> Bytes = new("--bytes")
    {
        Description = "Size of each rank's buffer in bytes, a multiple of 4",
        HelpName = "bytes",
        DefaultValueFactory = _ => 64L << 20,
        CustomParser = result =>
        {
            var text = result.Tokens.Single().Value;
            var isNumber = long.TryParse(text, NumberStyles.None, CultureInfo.InvariantCulture, out var bytes);
            if (!isNumber || bytes is < MinBytes or > MaxBytes || bytes % sizeof(float) != 0)
            {
                result.AddError($"--bytes {text}: must be a multiple of {sizeof(float)} from {MinBytes} to {MaxBytes}");
            }

            return bytes;
        },
    };

    public static readonly Option<string> Link = OneOf(
        "--link",
        "link",
        "local: threads of one process; grpc: one process for each rank; slow: like grpc, with 20 MB/s and a delay of 1 ms on each connection",
        Local,
        Grpc,
        Slow
    );
    public static readonly Option<int> Repeats = Arguments.Count(
        "--repeats",
        "Number of rounds; each round measures DivCo and the references once",
        1000,
        5
    );
    public static readonly Option<int> Steps = Arguments.Count(
        "--steps",
        "Number of timed steps in each round",
        100_000,
        20
    );
    public static readonly Option<string[]> Beside = new("--beside")
    {
        Description = "Also measure the first trial of this sweep file, without a cluster; can be repeated",
        HelpName = "file",
    };
    public static readonly Option<int[]?> Workers = VerifyArguments.Counts(
        "--workers",
        "Numbers of workers to measure; speedups are relative to the first (default: 1,2)"
    );
    public static readonly Option<int> Processes = Arguments.Count(
        "--processes",
        "Number of server processes, at most one for each worker",
        64,
        1
    );

    public static readonly Option<int> Trials = Arguments.Count(
        "--trials",
        "Number of trials in the sweep",
        SweepLimits.MaxTrials,
        1000
    );
    public static readonly Option<int> TrialMilliseconds = Arguments.Count(
        "--trial-ms",
        "Duration of a trial in milliseconds",
        3_600_000,
        1000
    );
    public static readonly Option<int> Slots = Arguments.Count(
        "--slots",
        "Number of simulated devices, which is also the number of trials that run at the same time",
        SweepLimits.MaxConcurrent,
        16
    );
    public static readonly Option<int> Reports = Arguments.Count("--reports", "Reports per trial", 100_000, 1);
    public static readonly Option<int> Kills = Arguments.Count(
        "--kills",
        "How often to kill and restart the server during the sweep",
        1000,
        0
    );

    /// <param name="words">Allowed values. The first value is the default.</param>
    private static Option<string> OneOf(string name, string what, string description, params string[] words) =>
        new(name)
        {
            Description = description,
            HelpName = what,
            DefaultValueFactory = _ => words[0],
            CustomParser = result =>
            {
                var word = result.Tokens.Single().Value;
                if (!words.Contains(word))
                {
                    result.AddError($"{name} {word}: must be one of {string.Join(", ", words)}");
                }

                return word;
            },
        };
}
