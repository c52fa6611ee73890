using System.Text.RegularExpressions;
using DivCo.Api.V1;
using DivCo.Formats;

namespace DivCo.Board.Pages;

/// <summary>The reasons why trials failed or collapsed.</summary>
internal static partial class Reasons
{
    /// <summary>
    /// Groups trials by reason, the most frequent reason first. Two reasons are treated as the same if they differ only in numbers or in a device's name.
    /// </summary>
    public static IReadOnlyList<(string Reason, IReadOnlyList<Trial> Trials)> Group(IEnumerable<Trial> trials) =>
        [
            .. trials
                .Select(trial => (Trial: trial, Reason: WithoutDevice(States.Headline(DisplayText.Why(trial)))))
                .GroupBy(one => Number().Replace(one.Reason, "#"))
                .Select(group =>
                    (group.First().Reason, Trials: (IReadOnlyList<Trial>)[.. group.Select(one => one.Trial)])
                )
                .OrderByDescending(group => group.Trials.Count),
        ];

    /// <summary>Removes the name of the device from the start of a reason, because the table has no room for it.</summary>
    public static string WithoutDevice(string reason) => Device().Replace(reason, "");

    /// <summary>Matches the name of a device at the start of a reason, such as "silo-0/cpu1: ".</summary>
    [GeneratedRegex(@"\A[^\s/:]+/[^\s/:]+: ")]
    private static partial Regex Device();

    [GeneratedRegex(@"\d[\d.e+-]*")]
    private static partial Regex Number();
}
