using DivCo.Api.V1;
using DivCo.Formats;

namespace DivCo.Sweeps.Settings;

/// <summary>
/// The values that divco writes into a spec for itself: the facts below <c>loader</c>, and the task and the data set of a user's loop. They reach
/// the servers, and a sweep stores them. Users can neither set nor search them, so the help, the schema and docs/fields.md leave them out.
/// </summary>
public static class SpecNotes
{
    public const string Group = $"trial.{EpochFields.LoaderGroup}";

    private const string GroupError =
        "is not a setting; divco reads it from your data. "
        + "In a copy of a sweep's spec.yaml, remove it, and also the steps and the batch_size that divco has computed from it";

    /// <summary>Returns true for the group of notes and its fields.</summary>
    /// <param name="path">A path below <c>trial</c>.</param>
    public static bool Contain(string path) => path.Split('.')[0] == EpochFields.LoaderGroup;

    /// <summary>Returns one error for each kind of note that a user has written.</summary>
    /// <param name="given">A spec without its defaults.</param>
    /// <param name="isOfUser">Returns true for a field, such as <c>trial.task</c>, whose value comes from the user.</param>
    public static IEnumerable<Violation> Refuse(SweepSpec given, Func<string, bool> isOfUser)
    {
        if (given.Trial is not { } trial)
        {
            yield break;
        }

        var written = ParameterPath
            .All.Where(path => ParameterPath.Get(trial, path) is not null && isOfUser($"trial.{path}"))
            .ToList();
        if (written.Exists(Contain))
        {
            yield return new(Group, GroupError);
        }

        foreach (var path in written)
        {
            var value = ParameterPath.Get(trial, path);
            if (TrialFields.Get(path).Rule is FieldRule.Names { Note: { } note } && note.Equals(value))
            {
                yield return new($"trial.{path}", $"divco sets {note} itself for your own loop; remove this field");
            }
        }
    }
}
