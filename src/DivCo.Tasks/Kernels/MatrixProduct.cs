using System.Runtime.CompilerServices;
using System.Runtime.Intrinsics.X86;
using static System.Runtime.CompilerServices.MethodImplOptions;

namespace DivCo.Tasks.Kernels;

/// <summary>The sizes of a product of [rows, depth] and [depth, columns].</summary>
internal readonly record struct ProductSize(int Rows, int Columns, int Depth);

/// <summary>
/// Multiplies matrices. Each result is one chain of fused multiply-adds in the order of the depth, so its bits don't depend on any size of a block.
/// </summary>
internal static unsafe class MatrixProduct<T>
    where T : unmanaged, ILanes<T>
{
    private const int BlockRows = 6;
    private const int MostDepth = 256;

    private interface INumber
    {
        static abstract int Value { get; }
    }

    /// <summary>Computes c = a b for each plane. The rows of b and c must have room for whole cache lines.</summary>
    /// <param name="isTransposed">True if a is stored as [depth, rows].</param>
    /// <param name="adds">True to continue the sums that c holds.</param>
    [MethodImpl(AggressiveOptimization)]
    [SkipLocalsInit]
    public static void Run(int planes, Planes a, bool isTransposed, Planes b, Planes c, ProductSize size, bool adds)
    {
        var depthStep = Part.DivideUp(size.Depth, Part.DivideUp(size.Depth, MostDepth));
        var vectors = Part.DivideUp(size.Columns, T.Count);

        // The processor doesn't foresee the short and scattered rows of a. So each step of a block fetches a cache line for a later block.
        var ahead = stackalloc nint[MostDepth];
        for (var step = 0; step < depthStep; step++)
        {
            var below = ((BlockRows + (step % BlockRows)) * a.Row) + step;
            ahead[step] = sizeof(float) * (isTransposed ? (step * a.Row) + (2 * Workspace.Line) : below);
        }

        var column = new Operands
        {
            Ahead = ahead,
            ARow = isTransposed ? 1 : a.Row,
            ADepth = isTransposed ? a.Row : 1,
            BRow = b.Row,
            CRow = c.Row,
        };
        for (var plane = 0; plane < planes; plane++)
        {
            for (var done = 0; done < size.Depth; done += depthStep)
            {
                column.Depth = Math.Min(depthStep, size.Depth - done);
                column.Adds = adds || done > 0;
                for (var vector = 0; vector < vectors; vector += T.BlockVectors)
                {
                    column.A = a.Pick(plane).Start + (done * column.ADepth);
                    column.B = b.Pick(plane).From(done, vector * T.Count).Start;
                    column.C = c.Pick(plane).From(0, vector * T.Count).Start;
                    MultiplyColumn(ref column, size.Rows, Math.Min(T.BlockVectors, vectors - vector));
                }
            }
        }
    }

    [MethodImpl(AggressiveInlining)]
    private static void MultiplyColumn(ref Operands block, int rows, int vectors)
    {
        delegate* <ref Operands, int, void> multiply = vectors switch
        {
            1 => &MultiplyColumn<One>,
            2 => &MultiplyColumn<Two>,
            3 => &MultiplyColumn<Three>,
            _ => &MultiplyColumn<Four>,
        };
        multiply(ref block, rows);
    }

    [MethodImpl(AggressiveOptimization)]
    private static void MultiplyColumn<TVectors>(ref Operands block, int rows)
        where TVectors : struct, INumber
    {
        while (rows > 0)
        {
            // Blocks of fewer than four rows would wait for their own results.
            var height = rows is 7 or 8 or 9 or 13 ? 4 : Math.Min(rows, BlockRows);
            delegate* <in Operands, void> multiply = height switch
            {
                1 => &MultiplyBlock<One, TVectors>,
                2 => &MultiplyBlock<Two, TVectors>,
                3 => &MultiplyBlock<Three, TVectors>,
                4 => &MultiplyBlock<Four, TVectors>,
                5 => &MultiplyBlock<Five, TVectors>,
                _ => &MultiplyBlock<Six, TVectors>,
            };
            multiply(in block);
            block.A += height * block.ARow;
            block.C += height * block.CRow;
            rows -= height;
        }
    }

    /// <summary>Computes a block of results in registers. The compiler drops the rows and the vectors that a smaller block lacks.</summary>
    [MethodImpl(AggressiveOptimization)]
    private static void MultiplyBlock<TRows, TVectors>(in Operands block)
        where TRows : struct, INumber
        where TVectors : struct, INumber
    {
        var first = new Sums<TRows, TVectors>(0, in block);
        var second = new Sums<TRows, TVectors>(1, in block);
        var third = new Sums<TRows, TVectors>(2, in block);
        var fourth = new Sums<TRows, TVectors>(3, in block);
        var fifth = new Sums<TRows, TVectors>(4, in block);
        var sixth = new Sums<TRows, TVectors>(5, in block);

        // Distances are in bytes here, which saves the loop an instruction for each.
        var row = block.ARow * sizeof(float);
        var aStep = block.ADepth * sizeof(float);
        var bStep = block.BRow * sizeof(float);
        var start = (byte*)block.A;
        var upper = start;
        var lower = start + (3 * row);
        var b = (byte*)block.B;
        var ahead = block.Ahead;
        for (var end = ahead + block.Depth; ahead < end; ahead++)
        {
            Sse.Prefetch1(start + *ahead);
            var factors = Row<TVectors>.Load((float*)b);
            first.Add(0, upper, factors);
            second.Add(1, upper + row, factors);
            third.Add(2, upper + (row << 1), factors);
            fourth.Add(3, lower, factors);
            fifth.Add(4, lower + row, factors);
            sixth.Add(5, lower + (row << 1), factors);
            upper += aStep;
            lower += aStep;
            b += bStep;
        }

        first.Store(0, in block);
        second.Store(1, in block);
        third.Store(2, in block);
        fourth.Store(3, in block);
        fifth.Store(4, in block);
        sixth.Store(5, in block);
    }

    /// <summary>The addresses and distances of one block's operands.</summary>
    private struct Operands
    {
        public float* A;
        public float* B;
        public float* C;
        public nint ARow;
        public nint ADepth;
        public nint BRow;
        public nint CRow;

        /// <summary>For each step of the depth, the distance from <see cref="A"/> of a value to prefetch.</summary>
        public nint* Ahead;
        public int Depth;
        public bool Adds;
    }

    /// <summary>Up to four adjacent vectors.</summary>
    private struct Row<TVectors>
        where TVectors : struct, INumber
    {
        public T First;
        public T Second;
        public T Third;
        public T Fourth;

        [MethodImpl(AggressiveInlining)]
        public static Row<TVectors> Load(float* address) =>
            new()
            {
                First = T.Load(address),
                Second = TVectors.Value > 1 ? T.Load(address + T.Count) : default,
                Third = TVectors.Value > 2 ? T.Load(address + (2 * T.Count)) : default,
                Fourth = TVectors.Value > 3 ? T.Load(address + (3 * T.Count)) : default,
            };
    }

    private struct Sums<TRows, TVectors>
        where TRows : struct, INumber
        where TVectors : struct, INumber
    {
        private Row<TVectors> _sums;

        [MethodImpl(AggressiveInlining)]
        public Sums(int row, in Operands block)
        {
            if (row >= TRows.Value)
            {
                return;
            }

            var address = block.C + (row * block.CRow);
            if (block.Adds)
            {
                _sums = Row<TVectors>.Load(address);
            }

            for (var column = 0; column < TVectors.Value * T.Count; column += Workspace.Line)
            {
                Sse.Prefetch0(address + (TRows.Value * block.CRow) + column);
            }
        }

        [MethodImpl(AggressiveInlining)]
        public void Add(int row, byte* factor, in Row<TVectors> factors)
        {
            if (row < TRows.Value)
            {
                var repeated = T.Repeat(*(float*)factor);
                T.AddProduct(ref _sums.First, repeated, factors.First);
                T.AddProduct(ref _sums.Second, repeated, factors.Second);
                T.AddProduct(ref _sums.Third, repeated, factors.Third);
                T.AddProduct(ref _sums.Fourth, repeated, factors.Fourth);
            }
        }

        [MethodImpl(AggressiveInlining)]
        public void Store(int row, in Operands block)
        {
            if (row >= TRows.Value)
            {
                return;
            }

            var address = block.C + (row * block.CRow);
            _sums.First.Store(address);
            if (TVectors.Value > 1)
            {
                _sums.Second.Store(address + T.Count);
            }

            if (TVectors.Value > 2)
            {
                _sums.Third.Store(address + (2 * T.Count));
            }

            if (TVectors.Value > 3)
            {
                _sums.Fourth.Store(address + (3 * T.Count));
            }
        }
    }

    private struct One : INumber
    {
        public static int Value => 1;
    }

    private struct Two : INumber
    {
        public static int Value => 2;
    }

    private struct Three : INumber
    {
        public static int Value => 3;
    }

    private struct Four : INumber
    {
        public static int Value => 4;
    }

    private struct Five : INumber
    {
        public static int Value => 5;
    }

    private struct Six : INumber
    {
        public static int Value => 6;
    }
}
