using System.Text.RegularExpressions;

namespace DivCo.Training.Tasks.Exported;

/// <summary>Errors from several checks of a network, collected to report all of them at once.</summary>
internal sealed partial class NetworkFaults
{
    private const int Most = 10;

    private readonly List<ExportedNetworkException> _found = [];

    /// <param name="message">Worded like the message of <see cref="ExportedNetworkException"/>.</param>
    public void Add(string message) => _found.Add(new ExportedNetworkException(message));

    /// <summary>Runs a check. If the check fails, keeps the error for <see cref="ThrowIfAny"/> and returns false.</summary>
    public bool Try(Action check)
    {
        try
        {
            check();
            return true;
        }
        catch (ExportedNetworkException e)
        {
            _found.Add(e);
            return false;
        }
    }

    /// <summary>Throws one exception for all failed checks, with a line for each. Layers with the same error share a line.</summary>
    /// <exception cref="ExportedNetworkException">A check failed.</exception>
    public void ThrowIfAny()
    {
        var lines = _found
            .SelectMany(fault => fault.Message.Split('\n'))
            .Distinct()
            .GroupBy(line => LayerName().Replace(line, ""))
            .Select(same =>
                same.Count() == 1 ? same.First() : $"{same.First()} ({same.Count()} layers have this error)"
            )
            .ToList();
        if (lines.Count > Most)
        {
            lines = [.. lines.Take(Most), $"there are more errors ({lines.Count - Most})"];
        }

        if (lines.Count > 0)
        {
            throw new ExportedNetworkException(string.Join('\n', lines), _found[0]);
        }
    }

    [GeneratedRegex(@"\Aits layer \S+")]
    private static partial Regex LayerName();
}
