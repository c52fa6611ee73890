using DivCo.Collectives.Exchange;

namespace DivCo.Collectives.Tests.Exchange;

public sealed class PayloadTests
{
    [Fact]
    public void A_revocation_refuses_new_readers_and_waits_for_the_current_ones()
    {
        var loan = new Loan(lender: 0);
        var lender = new Thread(loan.Revoke) { IsBackground = true };
        var deadline = TimeSpan.FromMinutes(1);
        using (new Loan.Reading(loan))
        {
            Assert.True(CanRead());
            lender.Start();
            Assert.True(SpinWait.SpinUntil(() => !CanRead(), deadline));
            Assert.True(SpinWait.SpinUntil(() => lender.ThreadState != ThreadState.Background, deadline));
            Assert.True(lender.IsAlive);
        }

        Assert.True(lender.Join(deadline));

        bool CanRead()
        {
            using var reading = new Loan.Reading(loan);
            return reading.IsAllowed;
        }
    }
}
