namespace DivCo.Sweeps.Search;

/// <summary>Names of the distributions of values between min and max.</summary>
public static class Distributions
{
    public const string Uniform = "uniform";
    public const string LogUniform = "log_uniform";
    public const string IntUniform = "int_uniform";

    /// <summary>Whole numbers whose logarithms are distributed evenly.</summary>
    public const string IntLogUniform = "int_log_uniform";

    public static IReadOnlyList<string> All { get; } = [Uniform, LogUniform, IntUniform, IntLogUniform];

    /// <summary>Returns true if the distribution draws only whole numbers.</summary>
    public static bool IsWhole(string distribution) => distribution is IntUniform or IntLogUniform;

    /// <summary>Returns true if the logarithms of the values are distributed evenly. Such a distribution needs a min above 0.</summary>
    public static bool IsLogarithmic(string distribution) => distribution is LogUniform or IntLogUniform;
}
