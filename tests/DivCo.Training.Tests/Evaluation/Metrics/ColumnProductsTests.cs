using DivCo.Tasks.Evaluation.Metrics;

namespace DivCo.Training.Tests.Evaluation.Metrics;

public sealed class ColumnProductsTests
{
    [Theory]
    [InlineData(1, 1, 1)]
    [InlineData(5, 8, 4)]
    [InlineData(7, 9, 34)]
    [InlineData(30, 23, 67)]
    public void A_product_has_the_bits_of_a_plain_loop(int length, int leftColumns, int rightColumns)
    {
        var left = RandomRows.Normal(leftColumns, length, seed: 1).ToColumns() / 3;
        var right = RandomRows.Normal(rightColumns, length, seed: 2).ToColumns() / 7;

        var products = ColumnProducts.Compute(left, right);

        Assert.Equal((leftColumns, rightColumns), (products.RowCount, products.ColumnCount));
        foreach (var (row, column, found) in products.EnumerateIndexed())
        {
            var expected = 0.0;
            for (var i = 0; i < length; i++)
            {
                expected = Math.FusedMultiplyAdd(left[i, row], right[i, column], expected);
            }

            Assert.Equal(expected, found);
        }
    }
}
