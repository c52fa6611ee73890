namespace DivCo.Protocol;

/// <summary>Texts that describe a collapsed trial.</summary>
public static class CollapseText
{
    /// <summary>First words of the reason if a trial's images have become nearly identical.</summary>
    public const string ModeCollapse = "mode collapse: ";

    /// <summary>
    /// Returns the reason and the step at which the trial collapsed, such as "mode collapse at step 200: images of one class are nearly identical".
    /// </summary>
    public static string Describe(int step, string reason) =>
        reason.StartsWith(ModeCollapse, StringComparison.Ordinal)
            ? $"mode collapse at step {step}: {reason[ModeCollapse.Length..]}"
            : $"collapsed at step {step}: {reason}";
}
