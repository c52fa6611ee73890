using DivCo.Api.V1;

namespace DivCo.Cli.Output;

/// <summary>Text that shows how much time a sweep or trial spent in each state.</summary>
internal static class TimeTable
{
    /// <summary>Summarizes the time in one line, such as "queued 0:12, training 3:40, 0.06 device-hours".</summary>
    /// <param name="time">Null if the time isn't known.</param>
    public static string Summarize(TimeSpent? time) =>
        time is null
            ? "unknown"
            : string.Join(
                ", ",
                Parts(time).Select(part => $"{part.Name} {Format(part.Seconds)}").Append(FormatDeviceHours(time))
            );

    /// <summary>Lists the parts of the time, each with its share and its meaning.</summary>
    public static IEnumerable<string> Explain(TimeSpent time)
    {
        var parts = Parts(time).ToList();
        var total = parts.Sum(part => part.Seconds);
        foreach (var (name, seconds, meaning) in parts)
        {
            yield return $"{name, -12}{Format(seconds), 9}  {100 * seconds / total, 3:0}%  {meaning}";
        }

        yield return $"{"devices", -12}{FormatDeviceHours(time)}";
    }

    /// <summary>Returns the parts that took at least a second.</summary>
    private static IEnumerable<(string Name, double Seconds, string Meaning)> Parts(TimeSpent time)
    {
        (string, double Seconds, string)[] parts =
        [
            ("queued", time.Queued, "waited for devices"),
            (
                "preparing",
                time.Preparing,
                "had devices, but its workers were connecting, loading weights or waiting for each other"
            ),
            ("training", time.Training, "trained new steps"),
            ("repeating", time.Repeating, "repeated steps whose results were lost with a worker"),
            ("blocked", time.Blocked, "had devices, but hung, or couldn't write to the disk or reach Redis"),
        ];
        return parts.Where(part => part.Seconds >= 1);
    }

    private static string Format(double seconds) => Display.Format(TimeSpan.FromSeconds(seconds));

    private static string FormatDeviceHours(TimeSpent time)
    {
        var hours = $"{time.DeviceSeconds / 3600:0.00} device-hours";
        return time.IsPartial ? $"{hours} (incomplete: some device time was not counted)" : hours;
    }
}
