namespace DivCo.Sweeps.Search;

/// <summary>
/// A Gaussian process over points of a search space, with the Matérn 5/2 kernel and a length scale for each dimension. It uses plain loops,
/// because vector code may fuse operations, and then the last bit would differ between machines.
/// </summary>
internal sealed class GaussianProcess
{
    private readonly Layout _layout;
    private readonly double[][] _points,
        _factor;
    private readonly double[] _rates,
        _weights;
    private readonly double _scale;

    /// <param name="points">Output of <see cref="Layout.Coordinates"/>.</param>
    /// <param name="values">Values with mean 0 and standard deviation 1.</param>
    /// <param name="settings">Hyperparameters: the logarithm of each dimension's length scale, and then that of the noise.</param>
    public GaussianProcess(Layout layout, double[][] points, double[] values, double[] settings)
    {
        _layout = layout;
        _points = points;
        var dimensions = settings.Length - 1;
        _rates = new double[dimensions];
        for (var j = 0; j < dimensions; j++)
        {
            _rates[j] = 5 * Exact.Exp(-2 * settings[j]);
        }

        var noise = Exact.Exp(settings[dimensions]);
        _factor = new double[points.Length][];
        for (var i = 0; i < points.Length; i++)
        {
            var row = _factor[i] = new double[i + 1];
            for (var k = 0; k <= i; k++)
            {
                var sum = k == i ? 1 + noise : Kernel(points[i], points[k]);
                var other = _factor[k];
                for (var m = 0; m < k; m++)
                {
                    sum -= row[m] * other[m];
                }

                row[k] = k == i ? Math.Sqrt(Math.Max(sum, 1e-12)) : sum / other[k];
            }

            LogDeterminant += 2 * Exact.Ln(row[i]);
        }

        var half = Solve(values);
        var fit = 0.0;
        foreach (var one in half)
        {
            fit += one * one;
        }

        _scale = (1 + fit) / (points.Length + 1);
        _weights = new double[points.Length];
        for (var i = points.Length - 1; i >= 0; i--)
        {
            var sum = half[i];
            for (var k = i + 1; k < points.Length; k++)
            {
                sum -= _factor[k][i] * _weights[k];
            }

            _weights[i] = sum / _factor[i][i];
        }
    }

    private double LogDeterminant { get; }

    /// <summary>
    /// Returns how badly the model with these hyperparameters explains the values: the negative log-likelihood, plus a small penalty for
    /// unusual length scales and noise.
    /// </summary>
    public static double NegativeLogPosterior(Layout layout, double[][] points, double[] values, double[] settings)
    {
        var model = new GaussianProcess(layout, points, values, settings);
        var dimensions = settings.Length - 1;
        var loss = (0.5 * points.Length * Exact.Ln(model._scale)) + (0.5 * model.LogDeterminant);
        var prior = PriorLogLength(dimensions);
        for (var j = 0; j < dimensions; j++)
        {
            loss += 0.5 * (settings[j] - prior) * (settings[j] - prior);
        }

        var noise = (settings[dimensions] - PriorLogNoise) / 2.5;
        return loss + (0.5 * noise * noise);
    }

    /// <summary>
    /// Returns the hyperparameters that explain the values best. Changes one of them at a time by a step up or down, and keeps each change
    /// that helps.
    /// </summary>
    public static double[] Fit(Layout layout, double[][] points, double[] values, int dimensions)
    {
        double[] settings = [.. Enumerable.Repeat(PriorLogLength(dimensions), dimensions), PriorLogNoise];
        var lowest = NegativeLogPosterior(layout, points, values, settings);
        for (var step = 1.0; step > 0.12; )
        {
            var helped = false;
            for (var j = 0; j <= dimensions; j++)
            {
                foreach (var way in (double[])[step, -step])
                {
                    var before = settings[j];
                    settings[j] += j == dimensions ? 2 * way : way;
                    var loss = NegativeLogPosterior(layout, points, values, settings);
                    if (loss < lowest)
                    {
                        lowest = loss;
                        helped = true;
                        break;
                    }

                    settings[j] = before;
                }
            }

            step = helped ? step : step / 2;
        }

        return settings;
    }

    /// <summary>Returns the expected value at a point and its uncertainty.</summary>
    public (double Mean, double Deviation) Predict(double[] point)
    {
        var near = new double[_points.Length];
        var mean = 0.0;
        for (var i = 0; i < near.Length; i++)
        {
            near[i] = Kernel(point, _points[i]);
            mean += near[i] * _weights[i];
        }

        var known = 0.0;
        foreach (var one in Solve(near))
        {
            known += one * one;
        }

        return (mean, Math.Sqrt(_scale * Math.Max(1 - known, 1e-12)));
    }

    private const double PriorLogNoise = -6;

    private static double PriorLogLength(int dimensions) => Exact.Ln(0.5 * Math.Sqrt(dimensions));

    /// <summary>Solves L x = values for x, where L is the lower triangular matrix <c>_factor</c>.</summary>
    private double[] Solve(double[] values)
    {
        var solved = new double[values.Length];
        for (var i = 0; i < solved.Length; i++)
        {
            var sum = values[i];
            var row = _factor[i];
            for (var k = 0; k < i; k++)
            {
                sum -= row[k] * solved[k];
            }

            solved[i] = sum / row[i];
        }

        return solved;
    }

    private double Kernel(double[] a, double[] b)
    {
        var square = 0.0;
        for (var j = 0; j < _rates.Length; j++)
        {
            var distance = a[j] - b[j];
            square += _rates[j] * (_layout.IsCategory[j] && distance != 0 ? 1 : distance * distance);
        }

        var r = Math.Sqrt(square);
        return (1 + r + (square / 3)) * Exact.Exp(-r);
    }

    /// <summary>
    /// Converts points into coordinates for the kernel. Parameters that a trial doesn't use get a coordinate too: ½ for a
    /// number, an extra category for a listed value.
    /// </summary>
    /// <param name="IsCategory">True for each dimension with listed values (categories). Any two different categories have the same distance.</param>
    internal sealed record Layout(bool[] IsCategory)
    {
        public static Layout Create(SearchSpace space) =>
            new([.. space.Dimensions.Select(dimension => dimension.Categories > 0)]);

        public double[] Coordinates(Point point)
        {
            var coordinates = new double[IsCategory.Length];
            for (var j = 0; j < coordinates.Length; j++)
            {
                var unused = IsCategory[j] ? -1 : 0.5;
                coordinates[j] = point.Uses(j) ? point.Coordinates[j] : unused;
            }

            return coordinates;
        }
    }
}
