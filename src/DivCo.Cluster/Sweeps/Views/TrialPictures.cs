using DivCo.Formats;

namespace DivCo.Cluster.Sweeps;

/// <summary>The pictures of a sweep's trials. Only the folders know them, because any validation of a loop may return images or not.</summary>
internal sealed class TrialPictures(SweepFolder folder)
{
    private readonly Dictionary<int, (long Revision, int[] Steps)> _listed = [];

    /// <summary>Returns the path of the last picture up to a step. Empty if there is none.</summary>
    /// <param name="revision">The trial's revision. Its folder is read once for each.</param>
    public string FindLast(int trial, long revision, int step)
    {
        if (!_listed.TryGetValue(trial, out var known) || known.Revision != revision)
        {
            _listed[trial] = known = (revision, ListSteps(trial));
        }

        var position = Array.FindLastIndex(known.Steps, pictured => pictured <= step);
        return position < 0 ? "" : folder.GetTrial(trial).GetPicture(known.Steps[position]);
    }

    private int[] ListSteps(int trial)
    {
        try
        {
            return [.. folder.GetTrial(trial).ListPictures().Select(picture => picture.Step)];
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            return [];
        }
    }
}
