namespace DivCo.Training.Tasks;

/// <summary>Identifies one latent of a sample. Everything that is computed from this latent, such as its image, has the same identity.</summary>
/// <param name="Sample">Position in the global batch.</param>
/// <param name="Number">
/// Number of the latent within the sample: one of the constants below. The second negative has the number <see cref="FirstNegative"/> + 1, and so on.
/// </param>
internal readonly record struct SampleRow(int Sample, int Number)
{
    public const int Query = 0,
        SecondCode = 1,
        Positive = 2,
        FirstNegative = 3;
}
