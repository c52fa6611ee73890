using System.Numerics.Tensors;
using MathNet.Numerics.LinearAlgebra;

namespace DivCo.Tasks.Evaluation.Metrics;

/// <summary>
/// The eigenvalues and eigenvectors of a symmetric matrix, by Householder reflections and implicit QR steps (Golub and Van Loan, section 8.3).
/// Math.NET's managed decomposition has no vector instructions, and takes more than a minute for 2,048 features.
/// </summary>
/// <remarks>Vector instructions only combine whole columns element by element. So the bits don't depend on the width of a machine's vectors.</remarks>
internal sealed class SymmetricEigen
{
    /// <summary>Share of the matrix's largest entry below which an entry counts as 0.</summary>
    private const double Negligible = 1e-16;

    /// <summary>Two or three steps for each eigenvalue are usual.</summary>
    private const int MostStepsPerValue = 30;

    private readonly int _size;
    private readonly double[] _diagonal;
    private readonly double[] _beside;
    private readonly OrthogonalMatrix _vectors;

    /// <param name="matrix">A dense symmetric matrix of finite values.</param>
    /// <exception cref="ArithmeticException">The steps don't converge.</exception>
    public SymmetricEigen(Matrix<double> matrix)
    {
        _size = matrix.RowCount;
        _diagonal = new double[_size];
        _beside = new double[_size];
        _vectors = new OrthogonalMatrix(_size);

        var values = matrix.ToColumnMajorArray();
        var largest = Math.Abs(TensorPrimitives.MaxMagnitude<double>(values));
        TensorPrimitives.Divide<double>(values, largest > 0 ? largest : 1, values);
        Tridiagonalise(values);
        Diagonalise();
        Values = Array.ConvertAll(_diagonal, value => value * largest);
        Vectors = _vectors.Compute();
    }

    /// <summary>The eigenvalues, in no particular order.</summary>
    public IReadOnlyList<double> Values { get; }

    /// <summary>An orthogonal matrix with a column for each of the <see cref="Values"/>.</summary>
    public Matrix<double> Vectors { get; }

    private static void AddMultiple(ReadOnlySpan<double> source, double factor, Span<double> sum) =>
        TensorPrimitives.FusedMultiplyAdd(source, factor, sum, sum);

    private static double Dot(double[] one, double[] other) => one.Zip(other, (x, y) => x * y).Sum();

    private void Tridiagonalise(double[] values)
    {
        for (var column = 0; column < _size; column++)
        {
            _diagonal[column] = values[column * (_size + 1)];
            var normal = values[((column * (_size + 1)) + 1)..((column + 1) * _size)];
            var length = Math.Sqrt(Dot(normal, normal));
            if (length <= Negligible)
            {
                continue;
            }

            // With a normal v of length sqrt(2), the reflection is I - v vᵀ.
            _beside[column] = -Math.CopySign(length, normal[0]);
            normal[0] -= _beside[column];
            TensorPrimitives.Divide<double>(normal, Math.Sqrt(Dot(normal, normal) / 2), normal);
            ReflectCorner(values, normal);
            _vectors.Reflect(normal);
        }
    }

    /// <summary>Reflects the lower right corner A of the matrix from both sides. That gives A - v wᵀ - w vᵀ, with w = Av - (v·Av / 2) v.</summary>
    private void ReflectCorner(double[] values, double[] normal)
    {
        var start = _size - normal.Length;
        var change = new double[normal.Length];
        for (var i = 0; i < normal.Length; i++)
        {
            AddMultiple(GetColumn(i), normal[i], change);
        }

        AddMultiple(normal, -Dot(normal, change) / 2, change);
        for (var i = 0; i < normal.Length; i++)
        {
            AddMultiple(normal, -change[i], GetColumn(i));
            AddMultiple(change, -normal[i], GetColumn(i));
        }

        Span<double> GetColumn(int i) => values.AsSpan(((start + i) * _size) + start, normal.Length);
    }

    private void Diagonalise()
    {
        var steps = 0;
        for (var last = _size - 1; last > 0; last--)
        {
            while (IsCoupledToNext(last - 1))
            {
                var first = last - 1;
                while (first > 0 && IsCoupledToNext(first - 1))
                {
                    first--;
                }

                if (++steps > MostStepsPerValue * _size)
                {
                    throw new ArithmeticException($"the eigenvalues of a {_size} x {_size} matrix don't converge");
                }

                RunStep(first, last);
            }
        }
    }

    private bool IsCoupledToNext(int row)
    {
        var scale = 1 + Math.Abs(_diagonal[row]) + Math.Abs(_diagonal[row + 1]);
        return Math.Abs(_beside[row]) > Negligible * scale;
    }

    /// <summary>Runs one QR step with Wilkinson's shift. Each rotation moves the one entry outside the three diagonals a row down.</summary>
    private void RunStep(int first, int last)
    {
        var half = (_diagonal[last - 1] - _diagonal[last]) / 2;
        var square = _beside[last - 1] * _beside[last - 1];
        var shift = _diagonal[last] - (square / (half + Math.CopySign(Math.Sqrt((half * half) + square), half)));
        var kept = _diagonal[first] - shift;
        var outside = _beside[first];
        for (var row = first; row < last; row++)
        {
            var length = double.Hypot(kept, outside);
            var (cosine, sine) = length > 0 ? (kept / length, outside / length) : (1, 0);
            if (row > first)
            {
                _beside[row - 1] = length;
            }

            var difference = _diagonal[row + 1] - _diagonal[row];
            var mixed = (sine * difference) + (2 * cosine * _beside[row]);
            _diagonal[row] += sine * mixed;
            _diagonal[row + 1] -= sine * mixed;
            _beside[row] = (cosine * mixed) - _beside[row];
            kept = _beside[row];
            if (row + 1 < last)
            {
                outside = sine * _beside[row + 1];
                _beside[row + 1] *= cosine;
            }

            _vectors.Rotate(row, cosine, sine);
        }
    }
}
