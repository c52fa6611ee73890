using System.Text.RegularExpressions;
using DivCo.Api.V1;

namespace DivCo.Sweeps.Settings;

/// <summary>The fields with which a sweep chooses its workers on a cluster. A command that starts its own servers has no choice.</summary>
public static class ClusterFields
{
    public const string Groups = "resources.groups";
    public const string Python = "resources.python";

    private const int MaxGroups = 64;

    internal static FieldRule GroupsRule =>
        new FieldRule.List($"a list of 1 to {MaxGroups} names from a-z, 0-9 and -, such as [a100, h100]", items =>
            items.Count is > 0 and <= MaxGroups
            && items.All(item => Regex.IsMatch(item.StringValue, @"\A[a-z0-9-]{1,63}\z"))
        );

    internal static FieldRule PythonRule =>
        new FieldRule.Text(@"^/[^\x00-\x1f]{1,1023}$", "an absolute path on the workers, such as /envs/bob/bin/python");

    /// <summary>Returns the chosen groups. Empty if any will do.</summary>
    public static string[] ReadGroups(Resources resources) =>
        [.. resources.Groups?.ListValue?.Values.Select(name => name.StringValue) ?? []];

    public static bool AreSet(Resources? resources) => resources is { HasPython: true } or { Groups: not null };

    public static Resources Remove(Resources resources)
    {
        var local = new Resources(resources) { Groups = null };
        local.ClearPython();
        return local;
    }
}
