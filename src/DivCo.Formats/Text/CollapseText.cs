namespace DivCo.Formats;

/// <summary>Texts that describe a collapsed trial.</summary>
public static class CollapseText
{
    /// <summary>Returns the step at which a trial collapsed and the reason, such as "collapsed at step 200: the discriminator has won".</summary>
    public static string Describe(int step, string reason) => $"collapsed at step {step}: {reason}";
}
