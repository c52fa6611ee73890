using DivCo.Tasks.Evaluation.Metrics;

namespace DivCo.Training.Tests.Evaluation.Metrics;

public sealed class SampleVarianceTests
{
    [Fact]
    public void It_is_the_least_variance_of_a_condition()
    {
        // Two conditions with three images each, and two pixels per image. The variances of the pixels are (1, 4) and (0.25, 0).
        float[] images =
        [
            1,
            2,
            2,
            4,
            3,
            6, /**/
            0,
            5,
            0.5f,
            5,
            1,
            5,
        ];
        Assert.Equal(0.125, Diversity.LeastVariance(images, 2, 3), 1e-12);
        Assert.Equal(2.5, Diversity.LeastVariance(images.AsSpan(0, 6), 1, 3), 1e-12);
    }

    [Fact]
    public void Equal_images_have_no_variance_and_NaN_stays_visible()
    {
        Assert.Equal(0, Diversity.LeastVariance([1, 2, 1, 2], 1, 2));
        Assert.True(
            double.IsNaN(
                Diversity.LeastVariance(
                    [
                        float.NaN,
                        2,
                        1,
                        2, /**/
                        1,
                        2,
                        1,
                        2,
                    ],
                    2,
                    2
                )
            )
        );
        Assert.True(
            double.IsNaN(
                Diversity.LeastVariance(
                    [
                        1,
                        2,
                        1,
                        2, /**/
                        float.NaN,
                        2,
                        1,
                        2,
                    ],
                    2,
                    2
                )
            )
        );
    }
}
