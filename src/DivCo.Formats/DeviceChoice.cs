using System.Globalization;
using System.Text.RegularExpressions;

namespace DivCo.Formats;

/// <summary>
/// The devices that a user asks for: <c>all</c>, <c>cpu</c>, <c>cpu:2</c>, <c>gpu</c> or <c>cuda</c>, <c>cuda:0,2</c> or <c>0,2</c>. GPUs have the
/// same numbers as in PyTorch with the same environment variables. Repeating a number creates two devices on one GPU. Servers also accept
/// <c>sim:16</c>, for 16 simulated devices.
/// </summary>
public sealed partial record DeviceChoice
{
    public const int MaxDevices = 256;

    public const int MaxSimulated = 1024;

    public const string Allowed =
        "must be one of: all (every GPU, or one CPU thread per core if there are none); gpu (every GPU); "
        + "cuda:0,2 (the GPUs with these numbers in PyTorch); cpu (one thread per core); cpu:8 (8 threads; at most 256)";

    public const string AllowedForServers = Allowed + "; sim:16 (16 simulated devices; at most 1024)";

    private DeviceChoice(Kind kind, int threads, IReadOnlyList<int> gpus)
    {
        Named = kind;
        Threads = threads;
        Gpus = gpus;
    }

    private enum Kind
    {
        All,
        Cpu,
        AllCores,
        AllGpus,
        Gpus,
        Simulated,
    }

    /// <summary>All GPUs, or one CPU thread per core if the machine has none.</summary>
    public static DeviceChoice All { get; } = new(Kind.All, 0, []);

    /// <summary>True for simulated devices, which don't train.</summary>
    public bool IsSimulated => Named is Kind.Simulated;

    /// <summary>Number of CPU threads or simulated devices. 0 for GPUs.</summary>
    public int Threads { get; }

    /// <summary>PyTorch's GPU numbers, one for each device. Empty if the choice doesn't list them.</summary>
    public IReadOnlyList<int> Gpus { get; }

    /// <summary>True if the choice can't be used on a machine without GPUs.</summary>
    public bool NeedsGpus => Named is Kind.AllGpus or Kind.Gpus;

    /// <summary>True if the devices depend on which GPUs the machine has.</summary>
    public bool DependsOnGpus => Named is not (Kind.Cpu or Kind.AllCores or Kind.Simulated);

    /// <summary>True if the choice means the same devices on every machine, such as <c>cpu:2</c> or <c>cuda:0,2</c>.</summary>
    public bool IsDefinite => Named is Kind.Cpu or Kind.Gpus or Kind.Simulated;

    /// <summary>Number of devices. Valid only if <see cref="IsDefinite"/> is true.</summary>
    public int Count => Named is Kind.Cpu or Kind.Simulated ? Threads : Gpus.Count;

    private Kind Named { get; }

    public static DeviceChoice Cpu(int threads) => new(Kind.Cpu, threads, []);

    public static DeviceChoice Cuda(IEnumerable<int> numbers) => new(Kind.Gpus, 0, [.. numbers]);

    /// <summary>Parses the devices that clients may ask for.</summary>
    /// <returns>Null if the text isn't valid. <see cref="Allowed"/> then explains the syntax.</returns>
    public static DeviceChoice? Parse(string? text) =>
        ParseForServer(text) is { IsSimulated: false } real ? real : null;

    /// <summary>
    /// Returns an error message for a text that isn't valid. A single number above 0 isn't valid, because it could mean one GPU or a number of
    /// devices.
    /// </summary>
    public static string Explain(string text)
    {
        if (!int.TryParse(text, NumberStyles.None, CultureInfo.InvariantCulture, out var number))
        {
            return Allowed;
        }

        var gpus = Math.Min(number, 8);
        var firstGpus = $"cuda:{string.Join(',', Enumerable.Range(0, gpus))} for {CountText.Format(gpus, "GPU")}";
        return $"{text} could be a GPU or a number of devices; write cuda:{number} for the GPU with this number, {firstGpus}, or cpu:{number} for CPU threads";
    }

    /// <summary>Parses the devices that a server may use: those that <see cref="Parse"/> accepts, and simulated ones.</summary>
    /// <returns>Null if the text isn't valid. <see cref="AllowedForServers"/> then explains the syntax.</returns>
    public static DeviceChoice? ParseForServer(string? text) =>
        text switch
        {
            "all" => All,
            "cpu" or "cpu:all" => new(Kind.AllCores, 0, []),
            "gpu" or "gpu:all" or "cuda" or "cuda:all" => new(Kind.AllGpus, 0, []),
            _ => ParseNumbers(text ?? ""),
        };

    /// <summary>Returns the devices that this choice selects on a machine. A definite choice is returned unchanged.</summary>
    /// <param name="gpus">Number of usable GPUs.</param>
    /// <param name="cores">Number of CPU threads to use if there are no GPUs.</param>
    public DeviceChoice Resolve(int gpus, int cores) =>
        Named switch
        {
            Kind.AllCores => Cpu(Math.Clamp(cores, 1, MaxDevices)),
            Kind.All when gpus == 0 => Cpu(Math.Clamp(cores, 1, MaxDevices)),
            Kind.All or Kind.AllGpus => Cuda(Enumerable.Range(0, gpus)),
            Kind.Cpu or Kind.Gpus or Kind.Simulated => this,
        };

    /// <summary>
    /// Returns a choice with <paramref name="count"/> devices of the same kind, without the first <paramref name="skip"/> GPUs. If there are too few
    /// GPUs, several devices share one.
    /// </summary>
    public DeviceChoice Take(int count, int skip = 0) =>
        Gpus.Count == 0 ? Cpu(count) : Cuda(Enumerable.Range(skip, count).Select(i => Gpus[i % Gpus.Count]));

    public bool Equals(DeviceChoice? other) => other is not null && ToString() == other.ToString();

    public override int GetHashCode() => ToString().GetHashCode(StringComparison.Ordinal);

    /// <summary>Returns the choice as a text that <see cref="ParseForServer"/> can read.</summary>
    public override string ToString() =>
        Named switch
        {
            Kind.All => "all",
            Kind.AllGpus => "cuda:all",
            Kind.AllCores => "cpu",
            Kind.Cpu => $"cpu:{Threads}",
            Kind.Simulated => $"sim:{Threads}",
            Kind.Gpus => $"cuda:{string.Join(',', Gpus)}",
        };

    private static DeviceChoice? ParseNumbers(string text)
    {
        var groups = KindAndNumbers().Match(text).Groups;
        int[] numbers = [.. groups["number"].Captures.Select(number => int.Parse(number.Value))];
        return (groups["kind"].Value, numbers) switch
        {
            ("cpu", [<= MaxDevices and var threads]) => Cpu(threads),
            ("sim", [<= MaxSimulated and var count]) => new(Kind.Simulated, count, []),
            ("cuda" or "gpu", { Length: <= MaxDevices }) => Cuda(numbers),
            ("", [0] or { Length: > 1 and <= MaxDevices }) => Cuda(numbers),
            _ => null,
        };
    }

    [GeneratedRegex(@"\A(?:(?<kind>[a-z]+):)?(?<number>[0-9]{1,4})(?:,(?<number>[0-9]{1,4}))*\z")]
    private static partial Regex KindAndNumbers();
}
